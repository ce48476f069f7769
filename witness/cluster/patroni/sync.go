package patroni

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// This file uses synchronous replication as evidence that a failed primary can no longer
// acknowledge commits, so that a standby can be promoted without a confirmed power-off.
//
// Patroni removes a standby from the /sync key before it removes the standby from
// synchronous_standby_names (ha.py, process_sync_replication, 3.0 to 4.1). A primary that cannot
// change /sync therefore keeps waiting for the standbys named there. Once enough of them have
// stopped replicating from it, it cannot acknowledge a commit. This needs neither a fence device
// nor a clock.

// readKeys parses the given keys of a cluster, such as "config" or "sync". It skips missing keys,
// and uses Patroni's default settings unless it reads the /config key.
func readKeys(s *cluster.Registry, c *cluster.Cluster, keys ...string) *eligibility.Cluster {
	var parsed eligibility.Cluster
	parsed.SetKey("config", nil)
	for _, key := range keys {
		if kv := s.KV.Get(c.Spec.Prefix() + key); kv != nil {
			parsed.SetKey(key, kv.Value)
		}
	}
	return &parsed
}

// checkSyncSettings returns an error if commits do not wait for a standby with these settings.
func checkSyncSettings(settings eligibility.Settings) error {
	switch {
	case !settings.Sync && !settings.Quorum:
		return errors.New("synchronous_mode is off")
	case settings.Standby:
		return errors.New("this is a Patroni standby cluster, so commits do not wait for its replicas")
	case settings.LocalCommit:
		return errors.New("synchronous_commit is `local` or `off`, so commits do not wait for a standby")
	}
	return nil
}

// syncEvidence returns whether synchronous replication is available as evidence, with the reason.
// It is available if the /sync key is up to date, shows that the current primary cannot commit
// without its standbys, and names a standby that can be promoted.
func syncEvidence(registry *cluster.Registry, c *cluster.Cluster) cluster.EvidenceStatus {
	status := cluster.EvidenceStatus{Kind: host.EvidenceSyncReplication}
	keys := readKeys(registry, c, "config", "sync")
	if err := checkSyncSettings(keys.Settings); err != nil {
		status.Reason = err.Error()
		status.Lost = c.ExpectsEvidence(host.EvidenceSyncReplication)
		status.NextSteps = syncSetupSteps(c, keys.Settings)
		return status
	}
	status.Enabled = !ignoresQuorumMode(c, keys.Settings)
	switch {
	case c.Settings.Pause:
		status.Reason = "the cluster is in maintenance mode, so Patroni's list of synchronous standbys may be outdated"
	case ignoresQuorumMode(c, keys.Settings):
		status.Reason = "replication is asynchronous, because `synchronous_mode: quorum` requires Patroni 4.0 or later"
		status.NextSteps = syncSetupSteps(c, eligibility.Settings{})
	case keys.Sync.Leader != c.Primary || len(keys.Sync.Standbys) == 0:
		status.Reason = c.Primary + " has no synchronous standby at the moment"
	case keys.Sync.Quorum < 0 || keys.Sync.Quorum >= len(keys.Sync.Standbys):
		status.Reason = "the witnesses cannot tell whether commits wait for a standby. Patroni's /sync key has an " +
			"invalid `quorum` value. The value must be at least 0 and less than the number of standbys"
	case isSyncKeyStale(registry, c):
		status.Reason = c.Primary + " has not updated Patroni's /sync key since a restart or a settings change. " +
			"The list of synchronous standbys in that key may be outdated"
	case StateOf(c).CommitChange != nil:
		status.Reason = "commits might still complete without a standby. synchronous_commit has changed, but " +
			c.Primary + " may not have applied the change yet. Wait for its next lease renewals to confirm the change"
	case !canPromoteAny(registry, c, keys.Sync.Standbys):
		status.Reason = "none of the synchronous standbys is eligible for promotion at the moment"
	default:
		status.Available = true
		status.Reason = fmt.Sprintf("%s cannot acknowledge a commit without its synchronous standby (%s)",
			c.Primary, strings.Join(keys.Sync.Standbys, ", "))
		if keys.Sync.Quorum > 0 {
			status.UnreachedStandbys = unreachedStandbys(c, keys.Sync.Standbys)
		}
	}
	return status
}

// unreachedStandbys returns the named standbys whose REST API has not answered a witness yet.
func unreachedStandbys(c *cluster.Cluster, standbys []string) []string {
	var unreached []string
	for _, m := range c.Members {
		if isNamed(standbys, m.Name) && !StateOf(c).Members[m.Name].APIAnswered {
			unreached = append(unreached, m.Name)
		}
	}
	return unreached
}

// syncSetupSteps returns the patronictl command that enables synchronous replication. It returns
// nil for a standby cluster, which cannot replicate synchronously.
func syncSetupSteps(c *cluster.Cluster, settings eligibility.Settings) []api.Remedy {
	if settings.Standby {
		return nil
	}
	command := patronictlCommand(c, "edit-config")
	if !settings.Sync && !settings.Quorum {
		command += " -s synchronous_mode=true"
	}
	if settings.LocalCommit {
		command += " -p synchronous_commit=on"
	}
	return []api.Remedy{{
		Text:    "enable synchronous replication. Each commit then waits for one round trip to the standby:",
		Host:    c.PrimaryHost,
		Command: command,
	}}
}

// canPromoteAny reports whether one of the named standbys is a configured member that has a member
// key, whose host is not fenced, and that data residency allows as the primary.
func canPromoteAny(s *cluster.Registry, c *cluster.Cluster, standbys []string) bool {
	return slices.ContainsFunc(c.Members, func(m cluster.Member) bool {
		usable := m.Host != "" && !s.Host(m.Host).Fenced && c.Residency().Allows(m.Name)
		return usable && m.Name != c.Primary && isNamed(standbys, m.Name)
	})
}

// isNamed reports whether names contains member. It ignores case, as PostgreSQL does when it
// matches synchronous_standby_names.
func isNamed(names []string, member string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, member) })
}

// checkSyncSuccessor refuses a successor whose promotion would leave the former primary able to
// acknowledge commits, or that may lack an acknowledged commit.
//
// With quorum 0, every standby in /sync acknowledges every commit, so promoting any one of them is
// enough. With quorum commit, a commit needs all but Quorum of the standbys. Quorum+1 standbys must
// then have stopped replicating: the rest are too few to acknowledge, and one of those that stopped
// has every acknowledged commit. The successor must be at least as far as each of them.
func checkSyncSuccessor(former *cluster.FormerPrimary, member string) *entry.Error {
	frozen := former.Succession
	if !isNamed(frozen.Standbys, member) {
		return entry.Refuse("promotion.not-synchronous",
			message.New("promotion.not-synchronous", "member", member, "primary", former.Member))
	}
	if frozen.Quorum == 0 {
		return nil
	}
	successorPosition, detached := frozen.Detached[member]
	covered := 0
	for name, position := range frozen.Detached {
		if isNamed(frozen.Standbys, name) && position <= successorPosition {
			covered++
		}
	}
	if detached && covered > frozen.Quorum {
		return nil
	}
	return entry.Refuse(cluster.RuleStandbysAttached, message.New("promotion.standbys-attached",
		"member", member, "required", frozen.Quorum+1, "primary", former.Member))
}

// CheckKeyChange refuses a write to the /sync key from the deletion of a former primary's leader
// key until the next promotion. Afterwards it refuses a value that names a former primary as the
// leader. A former primary that could remove a standby from /sync would stop waiting for that
// standby, and could acknowledge commits that its successor lacks.
func (Kind) CheckKeyChange(c *cluster.Cluster, key string, value []byte) *entry.Error {
	if key != "sync" {
		return nil
	}
	if former := c.FormerPrimaryAwaitingSuccessor(); former != nil {
		return entry.Refuse("leader-key.sync-frozen",
			message.New("patroni.sync-frozen", "cluster", c.Name, "member", former.Member))
	}
	var written eligibility.Cluster
	written.SetKey("sync", value)
	for _, former := range c.FormerPrimaries {
		if written.Sync.Leader == former.Member {
			return entry.Refuse("leader-key.sync-frozen",
				message.New("patroni.sync-former-primary", "member", former.Member, "cluster", c.Name))
		}
	}
	return nil
}

// PrimaryLeaseChanged marks the /sync key as stale after a restart of Patroni on the primary,
// unless the primary runs Patroni 4 or later. A stale key does not count as evidence.
//
// If Patroni 3.0 starts while PostgreSQL is running, it removes synchronous_standby_names from
// postgresql.conf, leaves /sync unchanged, and never repairs the difference (seen with 3.0.2; see
// findings/patroni-restart-ends-sync-replication.sh). Patroni 4.0 reads the setting from the
// running server. A restart always brings a new lease.
//
// The method is also called for a new primary. It therefore deletes the placeholder member keys of
// fenced primaries, which are needed only until the next promotion.
func (Kind) PrimaryLeaseChanged(tx cluster.Tx, name string) {
	deleteFencedMarkers(tx, tx.State.Cluster(name))
	c := tx.State.Cluster(name)
	// The mark is set even without fencing, which an operator can enable later.
	if !namesStandbys(tx.State, c) {
		return
	}
	primary := c.MemberNamed(c.Primary)
	keepsSetting := primary != nil && eligibility.ParseVersion(primary.Version)[0] >= 4
	if !keepsSetting {
		c = tx.CopyCluster(name)
		editState(c).StaleSyncRevision = tx.State.KV.Revision()
		tx.Put(c, true)
	}
	clearStaleSync(tx, name)
}

// UpdateKeys resets a /sync key that became stale before fencing was enabled.
func (Kind) UpdateKeys(tx cluster.Tx, name string) { clearStaleSync(tx, name) }

// ignoresQuorumMode reports whether the settings use quorum commit although the primary runs a Patroni
// before 4.0, which then replicates asynchronously.
func ignoresQuorumMode(c *cluster.Cluster, settings eligibility.Settings) bool {
	primary := c.MemberNamed(c.Primary)
	if !settings.Quorum || primary == nil {
		return false
	}
	major := eligibility.ParseVersion(primary.Version)[0]
	return major > 0 && major < 4
}

// namesStandbys reports whether the /sync key belongs to the current primary and names a standby.
func namesStandbys(s *cluster.Registry, c *cluster.Cluster) bool {
	stored := readKeys(s, c, "sync").Sync
	return stored.Leader == c.Primary && len(stored.Standbys) > 0
}

// hasRunningPrimary reports whether the current Patroni process on the primary has said that
// PostgreSQL runs. After a crash, Patroni takes the leader key before it tries to start PostgreSQL.
func hasRunningPrimary(c *cluster.Cluster) bool {
	primary := c.MemberNamed(c.Primary)
	if primary == nil || c.LacksLivePrimary() || primary.Lease != c.PrimaryLease {
		return false
	}
	return claimsPrimary(primary) && primary.Healthy()
}

// isSyncKeyStale reports whether the /sync key may name a standby that the primary does not wait for.
func isSyncKeyStale(s *cluster.Registry, c *cluster.Cluster) bool {
	if StateOf(c).StaleSyncRevision == 0 {
		return false
	}
	key := s.KV.Get(c.Spec.Prefix() + "sync")
	return key != nil && key.ModRevision <= StateOf(c).StaleSyncRevision
}

// clearStaleSync removes the standbys from a stale /sync key. Patroni then sets
// synchronous_standby_names and rewrites the key in its next loop. The key is left alone unless the
// primary runs, because no standby could be promoted without it.
func clearStaleSync(tx cluster.Tx, name string) {
	c := tx.State.Cluster(name)
	if !isSyncKeyStale(tx.State, c) {
		return
	}
	if !hasRunningPrimary(c) || !c.ProtectsLeaderKey() || !namesStandbys(tx.State, c) {
		return
	}
	value, _ := json.Marshal(map[string]any{"leader": c.Primary, "sync_standby": nil}) // These values always encode.
	tx.PutKey(c, "sync", value)
	tx.Emit(entry.Event{
		Kind: "sync-reset", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: message.New("patroni.sync-reset", "member", c.Primary),
	})
}
