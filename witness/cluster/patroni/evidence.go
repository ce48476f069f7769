package patroni

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Evidence is a reason, other than a confirmed power-off, to conclude that a primary can no longer
// acknowledge commits. With evidence, the witnesses can release the primary (delete its leader key)
// without waiting for fencing. The released primary is then tracked as a former primary.
//
// A "copied cluster" is the result of Tx.CopyCluster, which may be modified until Tx.Put stores it.

// Evidence returns the state of synchronous replication, the watchdog and the lease-expiry
// assumption.
func (Kind) Evidence(s *cluster.Registry, c *cluster.Cluster) []cluster.EvidenceStatus {
	return []cluster.EvidenceStatus{syncEvidence(s, c), watchdogEvidence(s, c), assumedEvidence(s, c)}
}

// assumedEvidence returns whether the witnesses may assume that Patroni steps down before its lease
// expires. This is the only guarantee that Patroni has with plain etcd. Nothing verifies it, so the
// operator must opt in.
func assumedEvidence(s *cluster.Registry, c *cluster.Cluster) cluster.EvidenceStatus {
	status := cluster.EvidenceStatus{Kind: host.EvidenceAssumed}
	switch {
	case c.Spec.OnUnconfirmedFencing != cluster.UnconfirmedLeaseExpiry:
		status.Reason = "lease expiry alone does not allow a failover, because `on_unconfirmed_fencing` is set to " +
			"`block`"
		status.NextSteps = []api.Remedy{
			{Text: "to rely on lease expiry alone, set `on_unconfirmed_fencing: lease-expiry`. " +
				"This risks split-brain if Patroni hangs during a network partition"},
		}
	case c.Settings.Pause:
		status.Reason = "the cluster is in maintenance mode, so Patroni does not stop the primary when its lease " +
			"expires"
	case StateOf(c).DemotionChange != nil:
		status.Reason = fmt.Sprintf("%s may keep running after its lease expires. A recent change to the cluster's "+
			"settings or members affects whether it stops, and it may not have seen that change yet. Wait for its "+
			"next lease renewals to confirm the change",
			c.Primary)
	case StateOf(c).Failsafe && len(readKeys(s, c, "failsafe").Failsafe) < 2:
		status.Reason = c.Primary + " may keep running in failsafe mode after its lease expires. " +
			"Patroni's /failsafe key lists no standby yet"
	default:
		status.Available = true
		status.Reason = fmt.Sprintf("%s is assumed to step down before its lease expires. "+
			"The witnesses do not verify this assumption",
			c.Primary)
		if c.PendingFence != nil {
			status.ReadyAt = timedEvidenceAt(s, c, 0)
		}
	}
	return status
}

// CheckEvidenceSettings returns an error, with the fix, if the settings of a running cluster rule
// out a kind of evidence. It returns nil while the settings are not known.
func (Kind) CheckEvidenceSettings(s *cluster.Registry, c *cluster.Cluster, evidence host.Evidence) error {
	switch evidence {
	case host.EvidenceSyncReplication:
		if s.KV.Get(c.Spec.Prefix()+"config") == nil {
			return nil
		}
		if err := checkSyncSettings(readKeys(s, c, "config").Settings); err != nil {
			return fmt.Errorf("%w. Change that with `%s`", err, patronictlCommand(c, "edit-config"))
		}
	case host.EvidenceSelfFenced:
		hasWatchdog := func(m cluster.Member) bool { return StateOf(c).Members[m.Name].WatchdogMargin != 0 }
		if len(c.Members) > 0 && !slices.ContainsFunc(c.Members, hasWatchdog) {
			return errors.New("no member reports a watchdog with `mode: required` in its patroni.yml. " +
				"Set up a watchdog as described in docs/concepts/site-failures.md")
		}
	}
	return nil
}

// Succession returns a snapshot of the evidence about a primary at the moment of its release: the
// synchronous standbys, and the times from which the watchdog and the lease-expiry assumption
// count. [Kind.SuccessorEvidence] later checks each member that asks for the leader key against it.
//
// A failsafe call is the request with which a primary in Patroni's failsafe_mode asks the other
// members to let it keep running when it cannot reach the witnesses.
func (Kind) Succession(s *cluster.Registry, c *cluster.Cluster) *cluster.Succession {
	out := &cluster.Succession{}
	if _, available := s.EvidenceOf(c, host.EvidenceSyncReplication); available {
		frozen := readKeys(s, c, "sync").Sync
		out.Standbys = frozen.Standbys
		out.Quorum = frozen.Quorum
	}
	// A standby checks for failsafe calls from the primary when it sees that the leader key is
	// gone. If that happens before the evidence is ready, the primary may still be alive and call
	// afterwards, so another TTL has to pass. The result is at least 1, because 0 means never.
	readyAt := func(e cluster.EvidenceStatus) entry.Time {
		if StateOf(c).Failsafe && e.ReadyAt > s.Now {
			return e.ReadyAt.Add(leaseTTL(s, c.PrimaryLease))
		}
		return max(e.ReadyAt, 1)
	}
	if e, available := s.EvidenceOf(c, host.EvidenceSelfFenced); available {
		out.WatchdogAt = readyAt(e)
	}
	if e, available := s.EvidenceOf(c, host.EvidenceAssumed); available {
		out.AssumedAt = readyAt(e)
	}
	return out
}

// SuccessorEvidence returns the strongest evidence that allows a member to succeed a former
// primary. It tries synchronous replication, the watchdog and the lease-expiry assumption, in that
// order. If none of them allows the promotion, it returns the first refusal. This prevents a
// promotion while the former primary may still acknowledge commits.
func (Kind) SuccessorEvidence(
	registry *cluster.Registry, c *cluster.Cluster, former *cluster.FormerPrimary, member string,
) (host.Evidence, *entry.Error) {
	frozen := former.Succession
	var refusals []*entry.Error
	if len(frozen.Standbys) > 0 {
		err := checkSyncSuccessor(former, member)
		if err == nil {
			return host.EvidenceSyncReplication, nil
		}
		refusals = append(refusals, err)
	}
	for _, timed := range []struct {
		grade   host.Evidence
		readyAt entry.Time
	}{{host.EvidenceSelfFenced, frozen.WatchdogAt}, {host.EvidenceAssumed, frozen.AssumedAt}} {
		if timed.readyAt == 0 {
			continue
		}
		err := checkTimedSuccessor(registry, c, former, member, timed.readyAt)
		if err == nil {
			return timed.grade, nil
		}
		refusals = append(refusals, err)
	}
	if len(refusals) > 0 {
		return "", refusals[0]
	}
	return "", entry.Refuse("promotion.evidence", message.New("promotion.settings-changed",
		"cluster", c.Name, "member", former.Member, "host", former.Host))
}

// updateEvidenceForSettings updates the evidence in a copied cluster after a change of Patroni's
// /config key. A primary that is cut off has not seen the change, so evidence that depends on the
// changed settings must be confirmed again.
func updateEvidenceForSettings(tx cluster.Tx, c *cluster.Cluster, ev *kv.Event) {
	var old, next eligibility.Cluster
	if ev.Prev != nil {
		old.SetKey("config", ev.Prev.Value)
	}
	next.SetKey("config", ev.KV.Value)
	editState(c).QuorumCommit = next.Settings.Quorum
	if changesWatchdog(old.Settings, next.Settings) {
		resetWatchdog(c)
	}
	// The same settings, and loop_wait, determine whether and when the primary demotes itself.
	changesLoopWait := c.Settings.RenewInterval != tx.State.Cluster(c.Name).Settings.RenewInterval
	changesDemotion := changesWatchdog(old.Settings, next.Settings) || changesLoopWait
	if next.Settings.Pause || ev.Prev != nil && changesDemotion {
		suspendAssumption(tx, c)
	}
	// Patroni writes /sync before it reloads PostgreSQL's parameters, so a new key proves nothing here.
	if old.Settings.LocalCommit && !next.Settings.LocalCommit {
		editState(c).CommitChange = &UnconfirmedChange{Index: tx.Entry.Index, Since: tx.State.Now}
	}
	if checkSyncSettings(next.Settings) != nil {
		return
	}
	c.ExpectEvidence(host.EvidenceSyncReplication)
	// Synchronous replication was just enabled. A primary that is cut off has not seen this change
	// and still commits without waiting, so the current /sync key must not count as evidence.
	wasAsynchronous := checkSyncSettings(old.Settings) != nil || ignoresQuorumMode(c, old.Settings)
	if ev.Prev != nil && wasAsynchronous {
		editState(c).StaleSyncRevision = tx.State.KV.Revision()
	}
}

// updateMemberEvidence updates the [MemberState] of m from the new value of its member key. If the
// key shows that a former primary has become a replica, that is recorded too. The copied cluster c
// must still contain the member's previous state.
//
// A new lease means that Patroni has restarted. The member's REST API must then be checked again.
// In failsafe_mode, the time of the restart is recorded too, because the member may have forgotten
// a failsafe call that it had accepted from the primary.
func updateMemberEvidence(tx cluster.Tx, c *cluster.Cluster, m *cluster.Member, value []byte) {
	old, next := StateOf(c).Members[m.Name], MemberState{}
	if bytes.Contains(value, []byte(eligibility.WatchdogTag)) {
		var doc struct {
			Tags  eligibility.Tags `json:"tags"`
			Pause bool             `json:"pause"`
		}
		if json.Unmarshal(value, &doc) == nil {
			next.WatchdogMargin, _ = doc.Tags.WatchdogMargin()
			next.Paused = doc.Pause
		}
	}
	if before := c.MemberNamed(m.Name); before != nil && before.Lease == m.Lease {
		next.LeaseSince = old.LeaseSince
		next.APIAnswered = old.APIAnswered && before.APIURL == m.APIURL
	} else if StateOf(c).Failsafe {
		next.LeaseSince = tx.State.Now
	}
	setMemberState(c, m.Name, next)
	// The release revoked the member's old lease, so this key cannot be a delayed write from before
	// it.
	if m.Role == "replica" && m.Lease != 0 {
		tx.RecordFormerPrimaryStopped(c, m.Host, message.New("cluster.former-primary-demoted"))
	}
}
