package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// These limits restrict how often one host may be powered off within a window, unless its cluster
// configures other values. The retries of one power-off count once.
const (
	requestedFenceLimit = 3 // requestedFenceLimit applies to requests by operators and clients.
	// automaticFenceLimit applies to automatic power-offs. Both limits count all power-offs.
	automaticFenceLimit = 10
	defaultFenceWindow  = 10 * time.Minute
	// maxPowerOffTimes is how many power-off times are stored for each host.
	maxPowerOffTimes = 64
)

// CheckFenceRate passes unless the host has been powered off too often within the fence window.
// This ends a fence loop, in which a machine boots, requests fencing, and is fenced again.
//
// The default limit for a requested power-off is lower than that for an automatic one, so that a
// client that repeats its request cannot use up the power-offs that a failover needs.
func CheckFenceRate(s *Registry, now entry.Time, host string, requested bool) (bool, health.Finding) {
	limit := automaticFenceLimit
	window := defaultFenceWindow
	if requested {
		limit = requestedFenceLimit
	}
	setting := "" // The limit of a host without a cluster cannot be configured.
	if placement, ok := s.Placements[host]; ok {
		setting = " (`fence_limit`)"
		spec := s.Cluster(placement.Cluster).Spec
		if spec.FenceLimit > 0 {
			limit = spec.FenceLimit
		}
		if spec.FenceWindow > 0 {
			window = min(time.Duration(spec.FenceWindow), entry.Forever)
		}
	}
	powerOffs := 0
	for _, at := range s.Host(host).PowerOffTimes {
		if now.Sub(at) < window {
			powerOffs++
		}
	}
	ok := powerOffs < limit
	return ok, health.Finding{
		Rule:    "fence.rate",
		Verdict: health.VerdictOf(ok),
		Inputs:  fmt.Sprintf("offs=%d limit=%d window=%s", powerOffs, limit, window),
		Text: fmt.Sprintf("%s was %s %s in the last %s, and the limit is %d%s",
			host, s.DescribeFencing(host), textutil.FormatCount(powerOffs, "time"), window, limit, setting),
	}
}

// checkFenceSpread passes unless too many different hosts of a cluster, including this one, would
// have been powered off within the fence window.
//
// Counting only the hosts that are off now is not enough. A client that goes from host to host, and
// waits for each to return, never has two of them down but still crashes the whole cluster. Two
// hosts are always allowed, because both nodes of a two-node cluster may fail within minutes.
func checkFenceSpread(s *Registry, c *Cluster, now entry.Time, host string) (bool, health.Finding) {
	window := defaultFenceWindow
	if c.Spec.FenceWindow > 0 {
		window = min(time.Duration(c.Spec.FenceWindow), entry.Forever)
	}
	hostsPoweredOff := 1
	for _, m := range c.Spec.Members {
		offs := s.Host(m.Host).PowerOffTimes
		if memberCount := len(offs); m.Host != host && memberCount > 0 && now.Sub(offs[memberCount-1]) < window {
			hostsPoweredOff++
		}
	}
	memberCount := len(c.Spec.Members)
	ok := hostsPoweredOff <= max(memberCount/2, 2)
	return ok, health.Finding{
		Rule:    "fence.blast-radius",
		Verdict: health.VerdictOf(ok),
		Inputs:  fmt.Sprintf("hosts=%d members=%d window=%s", hostsPoweredOff, memberCount, window),
		Text: fmt.Sprintf("%d of the %d hosts of %s, including %s, would be %s within %s. The limit is %d hosts",
			hostsPoweredOff, memberCount, c.Name, host, s.DescribeFencing(host), window, max(memberCount/2, 2)),
	}
}

// countPowerOff records the start of a power-off for the rate limits. A retry after an unconfirmed
// attempt and the reassignment of an action do not count again.
func (tx Tx) countPowerOff(planned *PlannedAction) {
	if planned.Kind != ActionFenceOff || planned.Replaces != "" {
		return
	}
	isRetry := func(c *Cluster, member string) bool {
		retriesFailover := c.awaitsFenceOf(planned.Host) && c.PendingFence.Attempts > 0
		return retriesFailover || c.kind.MemberStatus(tx.State, c, member).FenceAttempts > 0
	}
	if tx.State.findClusterOnHost(planned.Host, isRetry) != nil {
		return
	}
	h := *tx.State.Host(planned.Host)
	offs := append([]entry.Time(nil), h.PowerOffTimes...)
	h.PowerOffTimes = append(offs[max(0, len(offs)-maxPowerOffTimes+1):], tx.State.Now)
	tx.SetHost(&h)
}

// uncountPowerOff removes a refused power-off from the rate limits, because the host was never off.
// Otherwise a BMC that rejects logins for one minute would use up all requests for the next ten
// minutes.
func (tx Tx) uncountPowerOff(action *Action) {
	h := *tx.State.Host(action.Host)
	i := slices.Index(h.PowerOffTimes, action.PlannedAt)
	if action.Outcome != OutcomeRefused || i < 0 {
		return
	}
	h.PowerOffTimes = slices.Delete(slices.Clone(h.PowerOffTimes), i, i+1)
	tx.SetHost(&h)
}

// countPendingPowerOffs counts the hosts of a cluster, other than the given one, that are being
// powered off and are not fenced yet.
func countPendingPowerOffs(s *Registry, c *Cluster, host string) int {
	n := 0
	for _, m := range c.Spec.Members {
		if m.Host != host && s.PendingPowerOff(m.Host) != nil && !s.Host(m.Host).Fenced {
			n++
		}
	}
	return n
}

// CheckBlastRadius reports whether a host can be fenced without leaving more than half of its
// cluster powered off. Pending power-offs count, and one host may always be fenced. If more hosts
// appear to be down, the witnesses are more likely at fault than all of those hosts.
func CheckBlastRadius(s *Registry, c *Cluster, host string) (bool, health.Finding) {
	fenced := countPendingPowerOffs(s, c, host)
	for _, m := range c.Spec.Members {
		if m.Host != host && s.Host(m.Host).Fenced {
			fenced++
		}
	}
	memberCount := len(c.Spec.Members)
	ok := fenced+1 <= max(memberCount/2, 1)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("off_now=%d members=%d", fenced, memberCount),
		Text:   FormatBlastRadius(ok, c, host, fenced),
	}
}

// FormatBlastRadius explains the verdict of a blast-radius rule. off counts the other hosts of the
// cluster that are off or being powered off.
func FormatBlastRadius(ok bool, c *Cluster, host string, off int) string {
	total := len(c.Spec.Members)
	if c.Spec.DataOnCeph != "" {
		return fmt.Sprintf("fencing %s would bring the number of fenced hosts of %[4]s to %[2]d of %[3]d. "+
			"At most half may be fenced",
			host, off+1, total, c.Name)
	}
	if ok {
		return fmt.Sprintf("fencing %s would leave %d of %d hosts of %s powered on, which is enough", host,
			total-off-1, total, c.Name)
	}
	return fmt.Sprintf("fencing %s would leave only %d of %d hosts of %s powered on. At least half must stay on",
		host, total-off-1, total, c.Name)
}
