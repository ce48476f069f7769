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

// Evidence returns the state of synchronous replication, the watchdog and the lease-expiry assumption.
func (Kind) Evidence(s *cluster.Registry, c *cluster.Cluster) []cluster.EvidenceStatus {
	return []cluster.EvidenceStatus{syncEvidence(s, c), watchdogEvidence(s, c), assumedEvidence(s, c)}
}

// assumedEvidence is the guarantee that etcd gives: Patroni steps down before its lease expires.
func assumedEvidence(s *cluster.Registry, c *cluster.Cluster) cluster.EvidenceStatus {
	e := cluster.EvidenceStatus{Kind: host.EvidenceAssumed}
	switch {
	case c.Spec.OnUnconfirmedFencing != cluster.UnconfirmedLeaseExpiry:
		e.Reason = "lease expiry alone does not count as evidence that the primary has stopped (`on_unconfirmed_fencing: block`)"
		e.NextSteps = []api.Remedy{{Text: "to rely on lease expiry alone, set `on_unconfirmed_fencing: lease-expiry`. " +
			"This risks split-brain if Patroni hangs during a network partition"}}
	case c.Settings.Pause:
		e.Reason = "in maintenance mode, the primary keeps running without its lease"
	default:
		e.Available = true
		e.Reason = fmt.Sprintf("%s is assumed to step down before its lease expires, which is not verified", c.Primary)
		if c.PendingFence != nil {
			e.ReadyAt = timedEvidenceAt(s, c, 0)
		}
	}
	return e
}

// CheckEvidenceSettings returns an error, with the fix, if the settings of a running cluster rule out a kind of
// evidence. It returns nil while the settings are not known.
func (Kind) CheckEvidenceSettings(s *cluster.Registry, c *cluster.Cluster, g host.Evidence) error {
	switch g {
	case host.EvidenceSyncReplication:
		if s.KV.Get(c.Spec.Prefix()+"config") == nil {
			return nil
		}
		if err := checkSyncSettings(readKeys(s, c, "config").Settings); err != nil {
			return fmt.Errorf("%w. Change that with `%s`", err, patronictl(c, "edit-config"))
		}
	case host.EvidenceSelfFenced:
		hasWatchdog := func(m cluster.Member) bool { return StateOf(c).Members[m.Name].WatchdogMargin != 0 }
		if len(c.Members) > 0 && !slices.ContainsFunc(c.Members, hasWatchdog) {
			return errors.New("no member reports a watchdog with `mode: required`. Set one up as described in docs/concepts/site-failures.md")
		}
	}
	return nil
}

// Succession fixes the evidence about a primary at the moment of its release.
func (Kind) Succession(s *cluster.Registry, c *cluster.Cluster) *cluster.Succession {
	out := &cluster.Succession{}
	if _, holds := s.EvidenceOf(c, host.EvidenceSyncReplication); holds {
		frozen := readKeys(s, c, "sync").Sync
		out.Standbys = frozen.Standbys
		out.Quorum = frozen.Quorum
	}
	// A standby looks for failsafe calls when it sees that the leader key is gone. If that is
	// before the evidence is ready, the primary may be alive and call afterwards, so another TTL
	// has to pass.
	readyAt := func(e cluster.EvidenceStatus) entry.Time {
		if StateOf(c).Failsafe && e.ReadyAt > s.Now {
			return e.ReadyAt.Add(leaseTTL(s, c.PrimaryLease))
		}
		return max(e.ReadyAt, 1)
	}
	if e, holds := s.EvidenceOf(c, host.EvidenceSelfFenced); holds {
		out.WatchdogAt = readyAt(e)
	}
	if e, holds := s.EvidenceOf(c, host.EvidenceAssumed); holds {
		out.AssumedAt = readyAt(e)
	}
	return out
}

// SuccessorEvidence returns the strongest evidence that allows a member to succeed a former primary.
func (Kind) SuccessorEvidence(s *cluster.Registry, c *cluster.Cluster, former *cluster.FormerPrimary, member string) (host.Evidence, *entry.Error) {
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
		err := checkTimedSuccessor(s, c, former, member, timed.readyAt)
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

// followSettings updates the evidence in a copied cluster after a change of Patroni's /config key.
func followSettings(tx cluster.Tx, c *cluster.Cluster, ev *kv.Event) {
	var old, next eligibility.Cluster
	if ev.Prev != nil {
		old.SetKey("config", ev.Prev.Value)
	}
	next.SetKey("config", ev.KV.Value)
	edit(c).QuorumCommit = next.Settings.Quorum
	if changesWatchdog(old.Settings, next.Settings) {
		resetWatchdog(c)
	}
	if checkSyncSettings(next.Settings) != nil {
		return
	}
	c.ExpectEvidence(host.EvidenceSyncReplication)
	// A primary that is cut off has not seen this change, and still commits without waiting.
	if ev.Prev != nil && checkSyncSettings(old.Settings) != nil {
		edit(c).StaleSyncRevision = tx.State.KV.Revision()
	}
}

// followMember adds to a member what the evidence needs from its new member key. The copied cluster
// still has the member's previous state.
func followMember(tx cluster.Tx, c *cluster.Cluster, m *cluster.Member, value []byte) {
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
	setMember(c, m.Name, next)
	// The release revoked the member's old lease, so this key cannot be a delayed write from before it.
	if m.Role == "replica" && m.Lease != 0 {
		tx.RecordFormerPrimaryStopped(c, m.Host, message.New("cluster.former-primary-demoted"))
	}
}
