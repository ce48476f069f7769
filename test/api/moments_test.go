//go:build integration

package api

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

const (
	ordersEach   = 10
	orderTimeout = 8 * time.Second
	briefOutage  = 3 * time.Second
	longOutage   = 12 * time.Second
)

// outage takes the majority away for a time.
type outage struct {
	how    string // cut: each from the others; kill or stop: two of them
	leader bool   // is one of the two
	length time.Duration
}

func (o outage) String() string {
	return fmt.Sprintf("%s-%s-%s", o.how, map[bool]string{true: "leader", false: "followers"}[o.leader], o.length)
}

func (o outage) begin(r *rig, two []*lab.Node) (end func()) {
	each := func(do func(*lab.Node)) {
		for _, n := range two {
			do(n)
		}
	}
	switch o.how {
	case "kill":
		each(func(n *lab.Node) { n.Kill() })
		return func() { r.Start(r.t, two...) }
	case "stop":
		each(func(n *lab.Node) { n.Signal(syscall.SIGSTOP) })
		return func() { each(func(n *lab.Node) { n.Signal(syscall.SIGCONT) }) }
	}
	each(func(n *lab.Node) {
		r.Lab.Partition(r.t, []*lab.Host{n.Host}, lab.Map(r.Others(n), func(n *lab.Node) *lab.Host { return n.Host }))
	})
	return func() { each(func(n *lab.Node) { r.Lab.Heal(r.t, n.Host) }) }
}

// moment is when the i-th order is sent, counted from the loss. Most are near an edge: an order takes some 100 ms from its
// arrival to the device, the witnesses take a second to miss each other, and two to elect.
func (o outage) moment(i int) time.Duration {
	const ms = time.Millisecond
	span := [][2]time.Duration{{-300 * ms, 0}, {-40 * ms, 40 * ms}, {0, 1500 * ms}, {o.length - 1000*ms, o.length + 2000*ms}, {0, o.length}}[i%5]
	return span[0] + rand.N(span[1]-span[0])
}

// Reboots, for a second one shows where a second power-off would not. What the BMC was told is the truth.
func TestOrdersAroundALostMajority(t *testing.T) {
	t.Parallel()
	outages := []outage{{"cut", true, longOutage}, {"kill", false, briefOutage}}
	if full() {
		outages = nil
		for _, length := range []time.Duration{longOutage, briefOutage} {
			outages = append(outages, outage{"cut", true, length}, outage{"kill", true, length}, outage{"kill", false, length}, outage{"stop", true, length}, outage{"stop", false, length})
		}
	}
	retryable := goBuild(t, "testdata/peers", "./retryable")
	var (
		rounds errgroup.Group // they mostly wait
		mu     sync.Mutex
		tally  = map[string]int{}
	)
	rounds.SetLimit(3)
	for _, o := range outages {
		rounds.Go(func() error {
			t.Run(o.String(), func(t *testing.T) {
				for _, c := range ordersAround(t, o, retryable) {
					mu.Lock()
					tally[c.effect+", known by "+c.knownBy]++
					mu.Unlock()
				}
			})
			return nil
		})
	}
	_ = rounds.Wait() // none returns an error
	t.Logf("%d orders: %v", len(outages)*ordersEach, tally)
}

func ordersAround(t *testing.T, o outage, retryable string) (all []*caller) {
	r := newRig(t)
	hosts := names("h", ordersEach)
	r.hosts(hosts...)
	token := r.principal("monitor", access.KindServiceAccount, api.Grant{Role: "fencer"})
	leader := r.WaitLeader(t)
	two := r.Others(leader)
	if o.leader {
		two = []*lab.Node{leader, two[0]}
	}

	loss, first := time.Now().Add(3*time.Second), rand.N(3)
	var callers sync.WaitGroup
	defer callers.Wait()
	for i, host := range hosts {
		c := &caller{
			rig: r, host: host, token: token, library: []string{"curl", "urllib3", retryable}[(first+i)%3], witness: r.Nodes[rand.N(3)],
			at: loss.Add(o.moment(i)), key: "reboot-" + host, waits: rand.N(2) == 0, timeout: orderTimeout,
		}
		if full() && rand.N(2) == 0 { // the default outlasts every outage here, and makes the wait for a deadline long
			c.timeout = 0
		}
		if o.how == "cut" && i%2 == 0 { // without a key nobody can know more than that a connection broke
			c.key = ""
		}
		all = append(all, c)
		callers.Go(c.order)
	}
	lab.Sleep(t, time.Until(loss))
	end := o.begin(r, two)
	lost := time.Now()
	lab.Sleep(t, o.length)
	end()
	callers.Wait()
	r.WaitUpToDate(t)
	lab.Sleep(t, orderTimeout) // for whatever was said to be over, and is not

	slices.SortFunc(all, func(a, b *caller) int { return a.at.Compare(b.at) })
	for _, c := range all {
		t.Logf("%+7.2f s, %s; told at %v", c.at.Sub(loss).Seconds(), c, lab.Map(r.told(c.host, "ForceOff"), func(at time.Time) time.Duration { return at.Sub(loss).Round(time.Millisecond) }))
		c.judge(lost)
	}
	return all
}
