package lease

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Nothing here is part of the log: it says which calls need an entry, and what members are told.

// Urgency is what a call needs of the log.
type Urgency int

// The urgencies.
const (
	UrgencyNone      Urgency = iota // the log knows it, or nearly
	UrgencyBatched                  // a position, for [Positions]
	UrgencyImmediate                // an entry, before the answer
)

// Urgency says what a call needs in a state that is up to date.
func (m *MemberUpdate) Urgency(s *cluster.Registry, c *cluster.Cluster, now entry.Time) Urgency {
	own, on := StateOf(c).Replica(m.Member), c.Spec.Member(m.Member).Host
	moved := !maps.Equal(own.Report.Position, m.Report.Position)
	switch {
	case m.Release || own.Session != m.Session || m.holds(c) && ignored(c, now):
		return UrgencyImmediate
	case m.refutesReboot(c), m.needsRebinding(s, c), m.ReinstatesLease(s, c, now):
		return UrgencyImmediate
	case s.Host(on).Fenced && now.Sub(s.Host(on).FencedAt) > cluster.MaxWriteDelay: // so it is on, whatever somebody has confirmed
		return UrgencyImmediate
	case m.Report.Seq < own.Report.Seq:
		return UrgencyNone
	case !same(own.Report, m.Report), moved && (c.LacksLivePrimary() || !m.Report.Position.Covers(own.Report.Position)):
		return UrgencyImmediate
	case m.Acquire && c.Primary == "" && mayGrant(s, c, m.Member, now) == nil:
		return UrgencyImmediate
	case m.marksStaleReplica(c, now):
		return UrgencyImmediate
	case moved && (now.Sub(own.ReportedAt) >= TTL(c.Spec) || m.reachesTarget(c)):
		return UrgencyBatched
	}
	return UrgencyNone
}

// hurry is the pause between calls while the holder may change at any moment.
const hurry = 100 * time.Millisecond

// maxPause bounds the pause between two calls whatever the ttl is. The check of a fence device
// waits for the next renewal as a sign of life, and cannot wait long.
const maxPause = 10 * time.Second

// Response tells a member how things are; seconds is what its session was renewed for, or 0.
func (m *MemberUpdate) Response(s *cluster.Registry, c *cluster.Cluster, now entry.Time, seconds int64) api.LeaseResponse {
	r := StateOf(c)
	if r.Replica(m.Member).Session != m.Session || m.holds(c) && c.PendingFence != nil {
		seconds = 0
	}
	out := api.LeaseResponse{Lease: c.Name, Epoch: c.Epoch, TTL: seconds, HoldsLease: m.holds(c) && seconds > 0, Holder: c.Primary, Action: api.LeaseActionWait, Mode: r.Latest.Mode}
	if spec := c.Spec.Member(c.Primary); spec != nil {
		out.Addresses, out.Port, out.Base = s.HostAddresses(spec.Host), spec.Port, r.PromotionPosition
	}
	out.Maintenance = c.Settings.Pause
	for _, member := range c.Spec.Members {
		endpoint := api.Endpoint{Member: member.Name, Addresses: s.HostAddresses(member.Host), Port: member.Port}
		out.Members = append(out.Members, endpoint)
	}
	out.Failsafe = m.failsafeAnswer(s, c, seconds > 0)
	since, changing := changing(s, c, now)
	pause := min(TTL(c.Spec), time.Duration(max(seconds, 2))*time.Second, 3*maxPause) / 3
	switch {
	case out.HoldsLease:
		out.Action, out.Reason, changing = api.LeaseActionServe, fmt.Sprintf("%s is the primary of %s (epoch %d)", m.Member, c.Name,
			c.Epoch), false
		if why := mustMove(s, c, now); why != "" {
			out.Action, out.Reason = api.LeaseActionRelease, why
			out.RollBack = shouldRollBack(s, c, now)
		} else if to, asked := wished(s, c); to != "" {
			pause = min(pause, max(asked.Add(TTL(c.Spec)/3).Sub(now), hurry))
		}
	case c.Primary == "":
		out.Action, out.Reason = api.LeaseActionAcquire, c.Name+" has no primary"
		if err := mayGrant(s, c, m.Member, now); err != nil {
			out.Reason += ", and " + m.Member + " cannot acquire the lease: " + err.Msg
		}
	case c.PendingFence != nil:
		out.Reason = fmt.Sprintf("primary %s has lost its lease, but is not confirmed to have stopped yet", c.Primary)
	case s.CurrentPrimary(c) == "":
		out.Reason = fmt.Sprintf("%s is the primary of %s (epoch %d), but does not accept writes yet", c.Primary, c.Name, c.Epoch)
	default:
		out.Action, out.Reason = api.LeaseActionFollow, fmt.Sprintf("%s is the primary of %s (epoch %d)", c.Primary, c.Name, c.Epoch)
	}
	if !out.HoldsLease {
		pause = min(pause, standbyPause(s, c))
	}
	if changing { // a change that lasts is asked about less and less
		pause = min(pause, max(hurry, now.Sub(since)/20))
	}
	out.NextCallIn = pause.Seconds()
	return out
}

const (
	// minStandbyPause is shorter than the detection of a failure, so that a standby is already
	// calling often when the lease is released.
	minStandbyPause = time.Second
	// pausePerCluster bounds these extra calls at about 100 a second, however many clusters there are.
	pausePerCluster = 10 * time.Millisecond
)

// standbyPause returns the longest pause between two calls of a standby while all is well.
func standbyPause(s *cluster.Registry, c *cluster.Cluster) time.Duration {
	if !watchesHosts(s, c.Spec) || !s.IsFencingTested(c.PrimaryHost) {
		return TTL(c.Spec)
	}
	return max(minStandbyPause, time.Duration(s.ClusterCount())*pausePerCluster)
}

// changing says whether the holder of a lease may be another one soon, and since when nothing has happened about that.
func changing(s *cluster.Registry, c *cluster.Cluster, now entry.Time) (entry.Time, bool) {
	to, asked := wished(s, c)
	rest, late := s.RemainingTTL(c.PrimaryLease)
	unreachable := unreachableSignal(s, c)
	switch {
	case c.Primary == "":
		return max(now.Add(-vacantFor(s, c, now)), asked), true
	case c.PendingFence != nil:
		return c.PendingFence.Since, true
	case late && unreachable != nil:
		return max(now.Add(-10*rest), unreachable.Since), true
	case late: // the nearer its end, the more often
		return now.Add(-10 * rest), true
	case to != "":
		return asked.Add(TTL(c.Spec) / 3), true
	}
	if unreachable != nil {
		return max(unreachable.Since, c.PrimarySince), true
	}
	return c.PrimarySince, s.CurrentPrimary(c) == ""
}

// mustMove says why a holder has to release, or "".
func mustMove(s *cluster.Registry, c *cluster.Cluster, now entry.Time) string {
	// Not before the target has called once: from then on it calls often, and clients wait no longer than they must.
	if to, since := wished(s, c); to != "" && to != c.PrimaryHost && now.Sub(since) >= TTL(c.Spec)/3 {
		return fmt.Sprintf("a switchover of %s to %s was requested", c.Name, to)
	}
	if shouldRollBack(s, c, now) {
		return fmt.Sprintf("the promotion of %s has not finished within %s (`promote_timeout`). The old primary %s can take over again",
			c.Primary, PromoteTimeout(c.Spec), StateOf(c).Previous.Member)
	}
	if slices.ContainsFunc(s.ColocationGroup(c), func(o *cluster.Cluster) bool { return keepsPrimary(o, now) }) {
		return ""
	}
	if own := StateOf(c).Replica(c.Primary).Report; !own.Ready && (own.Primary || now.Sub(c.PrimarySince) > TTL(c.Spec)) {
		if fit, _ := candidates(s, c); len(fit) > 0 {
			return fmt.Sprintf("%s is unhealthy, and %s can take over", c.Primary, fit[0])
		}
	}
	for _, o := range s.ColocationGroup(c) {
		if there := c.Spec.MemberOn(o.PrimaryHost); !o.LacksLivePrimary() && o.PrimaryHost != c.PrimaryHost && o.Name < c.Name && there != nil && unfit(s, c, there.Name) == "" { // they were grouped while they ran
			return fmt.Sprintf("the primary must move, because %s is in the same colocation group and has its primary on %s", o.Name, o.PrimaryHost)
		} else if o.Primary != "" {
			continue
		}
		takes := func(m cluster.MemberSpec) bool { return m.Host != c.PrimaryHost && unfitForAll(s, c, m.Host) == "" }
		if why := unfit(s, o, o.Spec.MemberOn(c.PrimaryHost).Name); why != "" && slices.ContainsFunc(c.Spec.Members, takes) {
			return fmt.Sprintf("the primary must move, because %s is in the same colocation group and cannot run on %s: %s", o.Name, c.PrimaryHost, why)
		}
	}
	return ""
}
