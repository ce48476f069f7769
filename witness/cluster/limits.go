package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// How often one host may be powered off within a window, unless the policy of
// its cluster says otherwise. Retries of one power-off count once.
const (
	askedLimit     = 3  // of orders by people and programs
	automaticLimit = 10 // counting those of the witnesses themselves too
	rateWindow     = 10 * time.Minute
	keepOffs       = 64
)

// CheckFenceRate: has the host been powered off too often lately? It ends death
// matches: a machine that boots, asks, and is shot again.
// The limit for orders is lower than that for the witnesses themselves: a program that asks in a loop must not use up a failover.
func CheckFenceRate(s *Registry, now entry.Time, host string, asked bool) (bool, health.Finding) {
	limit, window := automaticLimit, rateWindow
	if asked {
		limit = askedLimit
	}
	if ref, ok := s.Placements[host]; ok {
		spec := s.Cluster(ref.Cluster).Spec
		if spec.FenceLimit > 0 {
			limit = spec.FenceLimit
		}
		if spec.FenceWindow > 0 {
			window = min(time.Duration(spec.FenceWindow), entry.Forever)
		}
	}
	n := 0
	for _, at := range s.Host(host).PowerOffTimes {
		if now.Sub(at) < window {
			n++
		}
	}
	ok := n < limit
	return ok, health.Finding{
		Rule: "fence.rate", Verdict: health.VerdictOf(ok), Inputs: fmt.Sprintf("offs=%d limit=%d window=%s", n, limit, window),
		Text: fmt.Sprintf("%s was powered off %s in the last %s, and the limit is %d (`fence_limit`)",
			host, textutil.FormatCount(n, "time"), window, limit),
	}
}

// ruleSpread: were too many hosts of the cluster powered off lately? What is off now
// is not all: whoever goes from host to host, and waits for each to be back, never
// has two of them down, and takes the whole cluster through a crash. Two hosts are
// always allowed: with two nodes either may fail within the same minutes.
func ruleSpread(s *Registry, c *Cluster, now entry.Time, host string) (bool, health.Finding) {
	window := rateWindow
	if c.Spec.FenceWindow > 0 {
		window = min(time.Duration(c.Spec.FenceWindow), entry.Forever)
	}
	hit := 1
	for _, m := range c.Spec.Members {
		offs := s.Host(m.Host).PowerOffTimes
		if n := len(offs); m.Host != host && n > 0 && now.Sub(offs[n-1]) < window {
			hit++
		}
	}
	n := len(c.Spec.Members)
	ok := hit <= max(n/2, 2)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.VerdictOf(ok), Inputs: fmt.Sprintf("hosts=%d members=%d window=%s", hit, n, window),
		Text: fmt.Sprintf("if %s were powered off too, %d of the %d hosts of %s would have been powered off within %s. The limit is %d",
			host, hit, n, c.Name, window, max(n/2, 2)),
	}
}

// countOff notes that a power-off of a host begins. The next attempt of a guard
// that had no proof, and an action that changes hands, begin nothing new.
func (tx Tx) countOff(item *PlannedAction) {
	if item.Kind != ActionFenceOff || item.Replaces != "" {
		return
	}
	if tx.State.firstOn(item.Host, func(c *Cluster, member string) bool {
		return c.fences(item.Host) && c.PendingFence.Attempts > 0 || c.kind.MemberStatus(tx.State, c, member).FenceAttempts > 0
	}) != nil {
		return
	}
	h := *tx.State.Host(item.Host)
	offs := append([]entry.Time(nil), h.PowerOffTimes...)
	h.PowerOffTimes = append(offs[max(0, len(offs)-keepOffs+1):], tx.State.Now)
	tx.SetHost(&h)
}

// uncountOff takes back that a power-off began which no device took: the host was not off for a moment. Else a BMC that
// lets nobody in for a minute would use up all orders of the next ten.
func (tx Tx) uncountOff(act *Action) {
	h := *tx.State.Host(act.Host)
	i := slices.Index(h.PowerOffTimes, act.PlannedAt)
	if act.Outcome != OutcomeRefused || i < 0 {
		return
	}
	h.PowerOffTimes = slices.Delete(slices.Clone(h.PowerOffTimes), i, i+1)
	tx.SetHost(&h)
}

// offPending counts the other hosts of a cluster that are being powered off.
func offPending(s *Registry, c *Cluster, host string) int {
	n := 0
	for id := range s.pendingActions.All() {
		a := s.Action(id)
		if c.Spec.MemberOn(a.Host) != nil && a.Kind == ActionFenceOff && a.Host != host && !s.Host(a.Host).Fenced {
			n++
		}
	}
	return n
}

// CheckBlastRadius reports whether a host can be fenced without leaving more than half of its cluster powered
// off. Pending power-offs count, and one host may always be fenced. If more hosts appear to be down, the
// witnesses are more likely at fault than all of those hosts.
func CheckBlastRadius(s *Registry, c *Cluster, host string) (bool, health.Finding) {
	fenced := offPending(s, c, host)
	for _, m := range c.Spec.Members {
		if m.Host != host && s.Host(m.Host).Fenced {
			fenced++
		}
	}
	n := len(c.Spec.Members)
	ok := fenced+1 <= max(n/2, 1)
	return ok, health.Finding{
		Rule: "fence.blast-radius", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("off_now=%d members=%d", fenced, n),
		Text:   FormatBlastRadius(ok, c, host, fenced),
	}
}

// FormatBlastRadius explains the verdict of a blast-radius rule. off counts the other hosts of the cluster that
// are off or being powered off.
func FormatBlastRadius(ok bool, c *Cluster, host string, off int) string {
	total := len(c.Spec.Members)
	if ok {
		return fmt.Sprintf("fencing %s would leave %d of %d hosts of %s powered on", host, total-off-1, total, c.Name)
	}
	return fmt.Sprintf("fencing %s would leave only %d of %d hosts of %s powered on, and at least half must stay on",
		host, total-off-1, total, c.Name)
}
