package sim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

// runUntil runs events until done returns true or limit has passed, and returns the elapsed
// simulated time.
func (w *world) runUntil(limit time.Duration, done func() bool) (took time.Duration) {
	start := w.now
	for w.now < start+limit && !done() && w.runNextEvent() {
	}
	return w.now - start
}

// TestForecastsComeTrue computes the failover forecast, fails the member that it is about, and
// checks which member really takes over, and when. If one does, a second failure follows. Its
// forecast has a measured failover to rely on, or too few hosts are left.
func TestForecastsComeTrue(t *testing.T) {
	seen := map[string]int{}
	late := map[string][]float64{}
	seeds, traceOut := selectSeeds(*schedules / 8)
	for _, s := range seeds {
		w := newWorld(s, Options{Corosync: s%4 == 0, Trace: traceOut})
		w.faultsDisabled = true
		for _, h := range w.hosts {
			h.bmc = pick(w, bmcWorks, bmcWorks, bmcWorks, bmcDead, bmcRefuses)
			// The first member must be able to become the first primary.
			if h.member != h.cluster.members[0] {
				h.member.tagIndex = pick(w, 0, w.rng.IntN(len(failoverTags)))
			}
		}
		for range 2 {
			w.runUntil(40*time.Second+w.randomDuration(0, loopWait), func() bool { return false })
			predicted, kind, successors := w.forecastAndFail()
			// The heuristics of this model are random, and do not show which node can serve.
			if strings.Contains(predicted.Summary, "heuristics") {
				break
			}
			took := w.runUntil(90*time.Second, func() bool { return successors() != nil })
			got := successors()
			if !matchesForecast(predicted, kind, got) || w.hasViolations() {
				t.Errorf("seed %d: %s Then %v took over. %v", s, predicted.Summary, got, w.report.Violations)
			}
			key := fmt.Sprint(kind, " ", predicted.Outcome, strings.Repeat(" measured", predicted.MeasuredFailovers))
			seen[key]++
			if got == nil {
				break
			}
			late[key] = append(late[key], took.Seconds()-predicted.Seconds)
			if h := w.hostNamed(strings.Replace(predicted.FailedMember, "m", "h", 1)); h != nil && w.oneIn(2) {
				h.powerOn("button")
			}
		}
	}
	t.Log(seen)
	// The model's timing differs from that of real machines, so the tolerance is wide. Its members
	// check once per loop, its BMCs take 4 s, and a dead BMC takes 5 s more.
	for key, all := range late {
		slices.Sort(all)
		median := all[len(all)/2]
		t.Logf("%s: later than forecast by %.1f to %.1f s, median %.1f s", key, all[0], all[len(all)-1], median)
		if math.Abs(median) > 8 {
			t.Errorf("the time of a %s is far off", key)
		}
	}
	if *seed == 0 && len(seen) < 5 {
		t.Errorf("too little happens to prove anything: %v", seen)
	}
}

// matchesForecast reports whether the members that took over are those that the forecast predicted.
// In a Patroni cluster, any one of the candidates may win.
func matchesForecast(predicted forecast.Forecast, kind string, successors []string) bool {
	if successors == nil {
		return predicted.Outcome == forecast.Down
	}
	if predicted.Outcome != forecast.Failover {
		return false
	}
	if slices.Equal(predicted.Candidates, successors) {
		return true
	}
	return kind == "patroni" && slices.Contains(predicted.Candidates, successors[0])
}

// forecastAndFail computes the forecast for the first cluster, and fails the member that it is
// about. It also returns the kind of the cluster, and a function that lists the members that have
// taken over, or returns nil if there are none yet.
func (w *world) forecastAndFail() (f forecast.Forecast, kind string, successors func() []string) {
	v := w.findLeader().buildView()
	if len(w.corosyncClusters) > 0 {
		c := w.corosyncClusters[0]
		f = forecast.Compute(v, v.State.Cluster(c.name), nil)
		gone := c.nodes[max(0, slices.IndexFunc(c.nodes, func(d *qdevice) bool {
			return fmt.Sprint("n", d.id) == f.FailedMember
		}))]
		if f.FailedMember == "" {
			gone = c.nodes[slices.IndexFunc(c.nodes, func(d *qdevice) bool { return d.countedVote == vote.ACK })]
		}
		w.setLinksCut(gone.place, 0, len(w.witnesses)+len(c.nodes), true)
		return f, "corosync", func() (out []string) {
			for _, d := range c.nodes {
				countsACK := d != gone && d.countedVote == vote.ACK
				if countsACK && !slices.Contains(d.members, gone.id) && w.net.isConnected(d.place, 0) {
					out = append(out, fmt.Sprint("n", d.id))
				}
			}
			if out == nil {
				return nil
			}
			deviceVotes := len(c.nodes) - 1
			if c.algorithm == vote.FFSplit {
				deviceVotes = 1
			}
			firstNode := c.nodes[out[0][1]-'1'] // The names are n1, n2, and so on.
			wholeRingHasVote := len(out) >= len(firstNode.members)
			hasQuorum := 2*(len(out)+deviceVotes) > len(c.nodes)+deviceVotes
			if !wholeRingHasVote || !hasQuorum {
				return nil
			}
			return out
		}
	}
	c := w.patroniClusters[0]
	f = forecast.Compute(v, v.State.Cluster(c.name), nil)
	w.hostNamed(v.State.Cluster(c.name).PrimaryHost).powerOff("a fault")
	return f, "patroni", func() []string {
		if i := slices.IndexFunc(c.members, func(m *patroniMember) bool { return m.writing }); i >= 0 {
			return []string{c.members[i].name}
		}
		return nil
	}
}
