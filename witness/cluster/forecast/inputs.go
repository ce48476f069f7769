package forecast

import (
	"bytes"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/recovery"
)

// This file lets a caller keep predictions from one view to the next. The state is immutable, so an
// equal pointer shows that a part of the state is unchanged. Two inputs change all the time:
//
//   - Time. Predictions are kept only for a steady cluster, in which every timer has run out.
//   - WAL positions. Unless a prediction shows a lag, it depends only on which members exceed
//     maximum_lag_on_failover.
//
// Invariant: while the [SharedInputs] and the [Inputs] of a cluster are unchanged, a new [Predictor]
// returns the same effects. A rule that reads a new part of the state, or that has a new timer,
// requires an addition here. Otherwise an outdated prediction could hide a risk.
// TestRefreshMatchesFullAnalysis in package risk checks the invariant.

// SharedInputs holds what the predictions for all clusters depend on.
type SharedInputs struct {
	config              *witness.Config
	term, locationIndex uint64
	featureLevel        int
	isStoreFull         bool
	presence            host.Presence
}

// ReadSharedInputs returns the shared inputs of a view.
func ReadSharedInputs(v witness.View) SharedInputs {
	v.Starvation = host.Starvation{} // Trials ignore it.
	return SharedInputs{
		config:        v.State.Config,
		term:          v.State.Term,
		locationIndex: v.State.LocationIndex,
		featureLevel:  v.State.FeatureLevel,
		isStoreFull:   v.State.KV.Size() > cluster.SharedQuota,
		presence:      v.WithoutTimes(), // The detection times are among the inputs of each cluster.
	}
}

// Equal reports whether two views have the same shared inputs.
func (in SharedInputs) Equal(other SharedInputs) bool {
	return in.config == other.config && reflect.DeepEqual(in, other)
}

// Inputs holds what the predictions for one steady Patroni cluster were computed from. It is not
// safe for concurrent use.
type Inputs struct {
	cluster      *cluster.Cluster
	primaryLease *kv.Lease
	keys         []keyInput
	members      []memberInputs // members is in the order of cluster.Members.
	maxLag       int64

	// If showsLag is true, the exact positions and the measured lags matter too.
	showsLag         bool
	requiredPosition int64
	lags             []recovery.StandbyLag
}

// keyInput is one etcd key of a cluster.
type keyInput struct {
	stored *kv.KeyValue
	member *eligibility.Member // member is set for a member key. It has no position.
}

// memberInputs holds the inputs that concern one member and its host.
type memberInputs struct {
	member        cluster.Member // member has no position.
	lease         *kv.Lease
	lostKeyAccess bool
	lag           lagVerdicts
	host          *host.HostState
	detectionTime time.Duration
}

// lagVerdicts tells whether a replica is more than maximum_lag_on_failover behind the position that
// it is required to have, and behind the latest position of the primary. A trial reads both.
type lagVerdicts struct{ isBehindRequired, isBehindLatest bool }

func judgeLag(s *witness.State, c *cluster.Cluster, m *cluster.Member, maxLag int64) lagVerdicts {
	if m.Name == c.Primary {
		return lagVerdicts{}
	}
	return lagVerdicts{c.RequiredPosition(s.Now)-m.Position > maxLag, c.Position-m.Position > maxLag}
}

// Inputs returns the inputs of all predictions so far. It returns nil if those predictions must not
// be kept, because the cluster is not a steady Patroni cluster.
func (p *Predictor) Inputs() *Inputs {
	v, c := p.view, p.cluster
	if p.hasOwnTrial || !isSteady(v, c) || p.currentProfile() == "" {
		return nil
	}
	in := &Inputs{
		cluster: c,
		maxLag:  p.readPatroniKeys().Settings.MaxLag,
		// The reason for an unprotected status may show the lag of a replica.
		showsLag:         p.showsLag || !p.health.Status.OK(),
		requiredPosition: c.RequiredPosition(v.State.Now),
		lags:             p.lags,
	}
	in.primaryLease, _ = v.State.KV.Lease(c.PrimaryLease)
	for i := range c.Members {
		in.members = append(in.members, readMemberInputs(v, c, &c.Members[i], in.maxLag))
	}
	prefix := c.Spec.Prefix()
	for name, stored := range v.State.KV.WithPrefix(prefix) {
		if !isPositionKey(name[len(prefix):]) {
			in.keys = append(in.keys, keyInput{stored, parseMemberKey(name[len(prefix):], stored)})
		}
	}
	return in
}

// AreUnchanged reports whether the cluster has the same inputs in another view, which must have the
// same [SharedInputs]. readLags returns the argument lags of [NewPredictor].
func (in *Inputs) AreUnchanged(v witness.View, readLags func(cluster string) []recovery.StandbyLag) bool {
	c := v.State.Cluster(in.cluster.Name)
	if !isSteady(v, c) || !differOnlyInMembersAndPositions(in.cluster, c) || len(c.Members) != len(in.members) {
		return false
	}
	for i := range c.Members {
		if readMemberInputs(v, c, &c.Members[i], in.maxLag) != in.members[i] {
			return false
		}
	}
	if lease, _ := v.State.KV.Lease(c.PrimaryLease); lease != in.primaryLease {
		return false
	}
	if in.showsLag {
		hasSamePositions := c.Position == in.cluster.Position && slices.Equal(c.Members, in.cluster.Members) &&
			c.RequiredPosition(v.State.Now) == in.requiredPosition
		if !hasSamePositions || !slices.Equal(readLags(c.Name), in.lags) {
			return false
		}
	}
	if !in.hasSameKeys(v.State, c) {
		return false
	}
	in.cluster = c // The next comparison is faster if the cluster is not written until then.
	return true
}

// isSteady reports whether a Patroni cluster and its hosts have no timer that a rule could read.
func isSteady(v witness.View, c *cluster.Cluster) bool {
	s, state := v.State, patroni.StateOf(c)
	isWaiting := v.NoQuorumFor > 0 || c.SettleUntil != 0 || state.FailoverKey != ""
	if c.Spec.Kind != patroni.Name || isWaiting {
		return false
	}
	now := min(v.Now, s.Now) // Some rules read the time of the view, and others that of the state.
	if state.FailsafeAt != 0 && now.Sub(state.FailsafeAt) <= failsafeMemory(s, c) {
		return false
	}
	for i := range c.Members {
		m := &c.Members[i]
		since := state.Members[m.Name].LeaseSince
		hasJustRestarted := since != 0 && now.Sub(since) <= leaseTTL(s, c, m.Lease)
		if !m.Healthy() || hasJustRestarted || s.PendingPowerOff(m.Host) != nil {
			return false
		}
		h, isKnown := s.HostStates().Get(m.Host)
		if !isKnown {
			continue
		}
		if slices.ContainsFunc(h.Signals, func(sig host.Signal) bool { return now.Sub(sig.At) <= signalMemory }) {
			return false
		}
		if len(h.PowerOffTimes) > 0 {
			if isWithinRate, _ := cluster.CheckFenceRate(&s.Registry, now, m.Host, false); !isWithinRate {
				return false
			}
		}
	}
	return true
}

// differOnlyInMembersAndPositions compares all other fields of two clusters, including fields that
// are added later.
func differOnlyInMembersAndPositions(a, b *cluster.Cluster) bool {
	if a == b {
		return true
	}
	copied := *a
	copied.Members = b.Members
	copied.Position = b.Position
	copied.PreviousPosition = b.PreviousPosition
	copied.PositionAt = b.PositionAt
	return reflect.DeepEqual(&copied, b)
}

func readMemberInputs(v witness.View, c *cluster.Cluster, m *cluster.Member, maxLag int64) memberInputs {
	s := v.State
	in := memberInputs{member: *m, lag: judgeLag(s, c, m, maxLag), detectionTime: v.DetectionTime(m.Host)}
	in.member.Position = 0
	in.host, _ = s.HostStates().Get(m.Host)
	in.lease, _ = s.KV.Lease(m.Lease)
	in.lostKeyAccess = in.lease != nil && s.AccessChecker.LostKeyAccess(in.lease.Owner, c.Name)
	return in
}

// hasSameKeys reports whether the keys of the cluster differ only in their WAL positions.
func (in *Inputs) hasSameKeys(s *witness.State, c *cluster.Cluster) bool {
	prefix, remaining := c.Spec.Prefix(), in.keys
	for name, stored := range s.KV.WithPrefix(prefix) {
		if name = name[len(prefix):]; isPositionKey(name) {
			continue
		}
		if len(remaining) == 0 || !bytes.Equal(remaining[0].stored.Key, stored.Key) {
			return false
		}
		if known := &remaining[0]; known.stored != stored {
			if known.member == nil || !reflect.DeepEqual(known.member, parseMemberKey(name, stored)) {
				return false
			}
			known.stored = stored // The key need not be parsed again.
		}
		remaining = remaining[1:]
	}
	return len(remaining) == 0
}

// isPositionKey reports whether the rules read a key only through [cluster.Cluster.Position].
func isPositionKey(name string) bool { return name == "status" || name == "optime/leader" }

// parseMemberKey returns what the rules read from a member key, except for the position. It returns
// nil for any other key.
func parseMemberKey(name string, stored *kv.KeyValue) *eligibility.Member {
	var keys eligibility.Cluster
	if keys.SetKey(name, stored.Value); len(keys.Members) == 0 {
		return nil
	}
	keys.Members[0].Position = 0
	return &keys.Members[0]
}
