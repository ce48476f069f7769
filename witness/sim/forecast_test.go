package sim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

func (w *world) runUntil(limit time.Duration, done func() bool) (took time.Duration) {
	start := w.now
	for w.now < start+limit && !done() && w.step() {
	}
	return w.now - start
}

// TestForecastsComeTrue takes the forecast, lets that member fail, and looks who really takes over, and when. It goes on until
// nobody does: the second failure has a failover to go by, or too few hosts.
func TestForecastsComeTrue(t *testing.T) {
	seen, late := map[string]int{}, map[string][]float64{}
	seeds, to := chosen(*schedules / 8)
	for _, s := range seeds {
		w := newWorld(s, Options{Corosync: s%4 == 0, Trace: to})
		w.calm = true
		for _, h := range w.hosts {
			h.bmc = pick(w, bmcWorks, bmcWorks, bmcWorks, bmcDead, bmcRefuses)
			if h.member != h.cluster.members[0] { // somebody has to begin
				h.member.follow = pick(w, 0, w.rng.IntN(len(followTags)))
			}
		}
		for range 2 {
			w.runUntil(40*time.Second+w.between(0, loopWait), func() bool { return false })
			f, kind, heirs := w.failAsForecast()
			if strings.Contains(f.Summary, "heuristics") { // those of this model say nothing of who can serve
				break
			}
			took := w.runUntil(90*time.Second, func() bool { return heirs() != nil })
			got := heirs()
			right := f.Outcome == forecast.Down && got == nil || f.Outcome == forecast.Failover && got != nil &&
				(slices.Equal(f.Candidates, got) || kind == "patroni" && slices.Contains(f.Candidates, got[0]))
			if !right || w.broken() {
				t.Errorf("seed %d: %s Then %v took over. %v", s, f.Summary, got, w.report.Violations)
			}
			key := fmt.Sprint(kind, " ", f.Outcome, strings.Repeat(" measured", f.MeasuredFailovers))
			if seen[key]++; got == nil {
				break
			}
			late[key] = append(late[key], took.Seconds()-f.Seconds)
			if h := w.hostNamed(strings.Replace(f.FailedMember, "m", "h", 1)); h != nil && w.chance(2) {
				h.powerOn("button")
			}
		}
	}
	t.Log(seen)
	// Members of this model look once a loop, its BMCs take 4 s, and one that is dead 5 s more. Its time is not that of a machine.
	for key, all := range late {
		slices.Sort(all)
		if t.Logf("%s: later than forecast by %.1f to %.1f s, median %.1f s", key, all[0], all[len(all)-1], all[len(all)/2]); math.Abs(all[len(all)/2]) > 8 {
			t.Errorf("the time of a %s is far off", key)
		}
	}
	if *seed == 0 && len(seen) < 5 {
		t.Errorf("too little happens to prove anything: %v", seen)
	}
}

// failAsForecast returns the forecast for the first cluster, and a function that names who serves in place of the member in it.
func (w *world) failAsForecast() (f forecast.Forecast, kind string, heirs func() []string) {
	v := w.leader().view()
	if len(w.quorums) > 0 {
		c := w.quorums[0]
		f = forecast.Compute(v, v.State.Cluster(c.name), nil)
		gone := c.nodes[max(0, slices.IndexFunc(c.nodes, func(d *qdevice) bool { return fmt.Sprint("n", d.id) == f.FailedMember }))]
		if f.FailedMember == "" {
			gone = c.nodes[slices.IndexFunc(c.nodes, func(d *qdevice) bool { return d.counts == vote.ACK })]
		}
		w.cutAll(gone.place, 0, len(w.nodes)+len(c.nodes), true)
		return f, "corosync", func() (out []string) {
			for _, d := range c.nodes {
				if d != gone && d.counts == vote.ACK && !slices.Contains(d.members, gone.id) && w.net.both(d.place, 0) {
					out = append(out, fmt.Sprint("n", d.id))
				}
			}
			if device := textutil.Either(c.alg == vote.FFSplit, 1, len(c.nodes)-1); out == nil || len(out) < len(c.nodes[out[0][1]-'1'].members) || 2*(len(out)+device) <= len(c.nodes)+device {
				return nil // no quorum
			}
			return out
		}
	}
	c := w.clusters[0]
	f = forecast.Compute(v, v.State.Cluster(c.name), nil)
	w.hostNamed(v.State.Cluster(c.name).PrimaryHost).powerOff("a fault")
	return f, "patroni", func() []string {
		if i := slices.IndexFunc(c.members, func(m *member) bool { return m.writing }); i >= 0 {
			return []string{c.members[i].name}
		}
		return nil
	}
}
