package forecast

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/kv"
)

// patroniModel simulates a failure in a Patroni cluster, whose replicas race for the leader key
// after the witnesses have deleted it.
type patroniModel struct{ defaultModel }

// scheduleFailure first lowers the recorded position of the primary to the position that replicas
// are required to have, and then schedules the default events.
func (m patroniModel) scheduleFailure(t *trial) {
	// A replica that lacks only what the primary wrote after the replica's last report has caught
	// up by now.
	if written := t.original.RequiredPosition(t.State.Now); written != t.original.Position {
		status := fmt.Appendf(nil, `{"optime":%d}`, max(written, 1))
		key := []byte(t.original.Spec.Prefix() + "status")
		t.apply(cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: key, Value: status})})
	}
	// A surviving replica that has skipped a renewal renews in its next loop.
	for _, member := range t.original.Members {
		if _, isLate := t.State.RemainingTTL(member.Lease); isLate && !t.losesMember(member.Name) {
			lease, _ := t.State.KV.Lease(member.Lease)
			t.apply(cluster.LeaseCheckpoint{Remaining: []cluster.RemainingTTL{{ID: lease.ID, Epoch: lease.Epoch}}})
		}
	}
	m.defaultModel.scheduleFailure(t)
}

// promotionTime adds the time for which candidates wait for the REST API of the failed primary.
// They do not wait if the witnesses have replaced that primary's member key with a marker that
// shows it as fenced.
func (patroniModel) promotionTime(t *trial) time.Duration {
	if patroni.IsMarkedFenced(&t.State.Registry, t.original, t.member) {
		return promoteTime
	}
	return promoteTime + raceTime
}

// primaryReleased simulates what follows the deletion of the leader key. With quorum commit, the
// witnesses wait until the surviving standbys have stopped replicating, which they see after about
// two loops of Patroni.
func (patroniModel) primaryReleased(t *trial) {
	// A failed standby does not respond during the leader race, even while its member key exists.
	expire := cluster.LeaseExpire{Term: t.State.Term}
	for _, m := range t.currentCluster().Members {
		if m.Name != t.member && t.losesMember(m.Name) {
			expire.IDs = append(expire.IDs, m.Lease)
		}
	}
	t.apply(expire)
	c := t.currentCluster()
	// There is nothing to wait for unless the primary was released without a power-off and used
	// quorum commit.
	if former := c.FormerPrimaryAwaitingSuccessor(); former == nil || former.Succession.Quorum == 0 {
		return
	}
	loop := c.Settings.RenewalPeriod()
	t.events = append(t.events, scheduledEvent{t.elapsedTime() + loop + raceTime, func() {
		for _, m := range c.Members {
			if !t.losesMember(m.Name) && m.Healthy() {
				// Positions are reported at different moments, so each standby is assumed to be up
				// to date.
				t.apply(cluster.MemberProbe{
					Witness:  t.Self(),
					Cluster:  c.Name,
					Epoch:    c.Epoch,
					Member:   m.Name,
					Finding:  cluster.ProbeDetached,
					Position: 1,
				})
			}
		}
	}})
	slices.SortStableFunc(t.events, func(a, b scheduledEvent) int { return cmp.Compare(a.after, b.after) })
}

// readPatroniKeys returns the parsed keys that contain the settings of a Patroni cluster.
func (p *Predictor) readPatroniKeys() *eligibility.Cluster {
	if p.patroniKeys == nil {
		p.patroniKeys = p.parsePatroniKeys("config", "sync", "failsafe")
	}
	return p.patroniKeys
}

func (p *Predictor) parsePatroniKeys(names ...string) *eligibility.Cluster {
	var keys eligibility.Cluster
	keys.SetKey("config", nil) // Patroni's defaults apply while the key does not exist.
	for _, name := range names {
		if key := p.view.State.KV.Get(p.cluster.Spec.Prefix() + name); key != nil {
			keys.SetKey(name, key.Value)
		}
	}
	return &keys
}

// checkRunsWithoutWitnesses applies Patroni's failsafe_mode, in which the primary keeps running
// while every member in the /failsafe key responds. A paused Patroni never demotes the primary.
func (patroniModel) checkRunsWithoutWitnesses(p *Predictor, f *cluster.Failure) error {
	keys := p.readPatroniKeys()
	switch {
	case p.cluster.Settings.Pause:
		return nil
	case !keys.Settings.Failsafe:
		return errors.New("the primary would step down, because Patroni's failsafe_mode is off")
	case !keys.Failsafe[p.cluster.Primary]:
		return errors.New("the primary would step down, because it has not written Patroni's /failsafe key yet")
	}
	for _, m := range p.cluster.Spec.Members {
		if keys.Failsafe[m.Name] && !p.survives(f, m.Name) {
			return fmt.Errorf("the primary would step down. Patroni's failsafe_mode could not prevent this, "+
				"because %s would be down", m.Name)
		}
	}
	return nil
}

// commitPause returns the TTL if too few synchronous standbys remain to acknowledge a commit.
// Patroni stops waiting for a standby in the first loop after the standby's member key has expired.
func (patroniModel) commitPause(p *Predictor, f *cluster.Failure) time.Duration {
	var pause time.Duration
	lost := 0
	for _, m := range p.cluster.Members {
		if isNamed(p.synchronousStandbys(), m.Name) && f.LosesHost(m.Host) {
			lost++
			pause = max(pause, p.leaseTTL(m.Lease))
		}
	}
	// A commit needs all synchronous standbys but Quorum of them.
	if lost <= p.readPatroniKeys().Sync.Quorum {
		return 0
	}
	return pause
}

// isSynchronous does not rule out data loss while the /sync key may be out of date.
func (m patroniModel) isSynchronous(t *trial) bool {
	return m.defaultModel.isSynchronous(t) && !patroni.MayCommitWithoutStandbys(&t.before.State.Registry, t.original)
}

// checkCanCommit applies synchronous_mode_strict, with which Patroni never falls back to
// asynchronous replication.
func (patroniModel) checkCanCommit(p *Predictor, f *cluster.Failure, primary string) error {
	settings := p.readPatroniKeys().Settings
	waitsForStandby := (settings.Sync || settings.Quorum) && !settings.LocalCommit
	if !settings.Strict || !waitsForStandby || settings.Standby {
		return nil
	}
	for _, m := range p.cluster.Members {
		if m.Name == primary || f.LosesHost(m.Host) || !m.Healthy() {
			continue
		}
		reported := p.parsePatroniKeys("members/" + m.Name).Member(m.Name)
		if reported != nil && !reported.Tags.NoSync() {
			return nil
		}
	}
	return fmt.Errorf("%s would be unable to commit. No standby would be left, and synchronous_mode_strict is on",
		primary)
}

// appendProfile appends Patroni's settings, and the role of each member in synchronous replication
// and in failsafe_mode.
func (patroniModel) appendProfile(p *Predictor, profile []byte) ([]byte, bool) {
	s, c := p.view.State, p.cluster
	keys, state := p.readPatroniKeys(), patroni.StateOf(c)
	primary := c.MemberNamed(c.Primary)
	if primary == nil {
		return nil, false
	}
	profile = fmt.Append(profile, keys.Settings, keys.Sync.Quorum, keys.Sync.Leader == c.Primary, state.QuorumCommit,
		state.FailsafeAt != 0, p.ageUpTo(state.FailsafeAt, failsafeMemory(s, c)),
		patroni.MayCommitWithoutStandbys(&s.Registry, c))
	for _, spec := range c.Spec.Members {
		m := c.MemberNamed(spec.Name)
		// Whether a member on another timeline can be promoted depends on its position.
		if m == nil || m.Timeline != primary.Timeline {
			return nil, false
		}
		own := state.Members[m.Name]
		lag := judgeLag(s, c, m, keys.Settings.MaxLag)
		l, hasLease := s.KV.Lease(m.Lease)
		profile = fmt.Appendln(profile, m.Version, m.NoFailover, isNamed(keys.Sync.Standbys, m.Name),
			keys.Failsafe[m.Name], own.WatchdogMargin, own.APIAnswered, m.Lease == c.PrimaryLease,
			p.leaseTTL(m.Lease), p.ageUpTo(own.LeaseSince, p.leaseTTL(m.Lease)),
			hasLease && s.AccessChecker.LostKeyAccess(l.Owner, c.Name),
			hasLease && s.OtherClusterOfLease(l, c.Name) != "", lag.isBehindRequired, lag.isBehindLatest)
	}
	return profile, true
}

// failsafeMemory returns for how long a failsafe call can delay a failover. The rules use the TTL of
// the primary's lease and that of the successor's lease, which can differ.
func failsafeMemory(s *witness.State, c *cluster.Cluster) time.Duration {
	ttl := leaseTTL(s, c, c.PrimaryLease)
	for i := range c.Members {
		ttl = max(ttl, leaseTTL(s, c, c.Members[i].Lease))
	}
	return 2*ttl + cluster.ProbeRefreshInterval
}

// isNamed reports whether names contains member. It ignores case, as PostgreSQL does for the names
// of synchronous standbys.
func isNamed(names []string, member string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, member) })
}
