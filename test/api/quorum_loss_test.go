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
	requestsPerOutage = 10
	requestTimeout    = 8 * time.Second
	briefOutage       = 3 * time.Second
	longOutage        = 12 * time.Second
)

// outage describes a temporary loss of the quorum that affects two of the three witnesses.
type outage struct {
	method         string // method is "cut" (from all other witnesses), "kill" or "stop" (SIGSTOP).
	includesLeader bool   // includesLeader is true if the Raft leader is one of the two.
	length         time.Duration
}

func (o outage) String() string {
	victims := "followers"
	if o.includesLeader {
		victims = "leader"
	}
	return fmt.Sprintf("%s-%s-%s", o.method, victims, o.length)
}

// inject starts the outage on the given witnesses, and returns a function that ends it.
func (o outage) inject(env *testEnv, victims []*lab.Node) (end func()) {
	forEachVictim := func(do func(*lab.Node)) {
		for _, n := range victims {
			do(n)
		}
	}
	switch o.method {
	case "kill":
		forEachVictim(func(n *lab.Node) { n.Kill() })
		return func() { env.Start(env.t, victims...) }
	case "stop":
		forEachVictim(func(n *lab.Node) { n.Signal(syscall.SIGSTOP) })
		return func() { forEachVictim(func(n *lab.Node) { n.Signal(syscall.SIGCONT) }) }
	}
	forEachVictim(func(n *lab.Node) {
		env.Lab.Partition(env.t, []*lab.Host{n.Host}, lab.Map(env.Others(n), func(n *lab.Node) *lab.Host {
			return n.Host
		}))
	})
	return func() { forEachVictim(func(n *lab.Node) { env.Lab.Heal(env.t, n.Host) }) }
}

// randomSendOffset returns when the i-th request is sent, relative to the loss of the quorum. Most
// offsets are near the start or the end of the outage. A request takes about 100 ms from its
// arrival to the device. The witnesses take one second to notice the loss, and two to elect a
// leader.
func (o outage) randomSendOffset(i int) time.Duration {
	const ms = time.Millisecond
	span := [][2]time.Duration{
		{-300 * ms, 0},
		{-40 * ms, 40 * ms},
		{0, 1500 * ms},
		{o.length - 1000*ms, o.length + 2000*ms},
		{0, o.length},
	}[i%5]
	return span[0] + rand.N(span[1]-span[0])
}

// TestFenceRequestsDuringQuorumLoss sends fence requests around a loss of the quorum, and compares
// what the clients believe with what the BMCs received. It uses reboots, because a repeated reboot
// is visible where a repeated power-off would not be.
func TestFenceRequestsDuringQuorumLoss(t *testing.T) {
	t.Parallel()
	outages := []outage{{"cut", true, longOutage}, {"kill", false, briefOutage}}
	if isFullRun() {
		outages = nil
		for _, length := range []time.Duration{longOutage, briefOutage} {
			outages = append(outages, outage{"cut", true, length}, outage{"kill", true, length},
				outage{"kill", false, length}, outage{"stop", true, length}, outage{"stop", false, length})
		}
	}
	retryable := goBuild(t, "testdata/peers", "./retryable")
	var (
		rounds errgroup.Group // The rounds run concurrently, because they mostly wait.
		mu     sync.Mutex
		tally  = map[string]int{}
	)
	rounds.SetLimit(3)
	for _, o := range outages {
		rounds.Go(func() error {
			t.Run(o.String(), func(t *testing.T) {
				for _, c := range rebootAroundOutage(t, o, retryable) {
					mu.Lock()
					tally[c.effect+", known by "+c.knownBy]++
					mu.Unlock()
				}
			})
			return nil
		})
	}
	_ = rounds.Wait() // No round returns an error.
	t.Logf("%d requests: %v", len(outages)*requestsPerOutage, tally)
}

// rebootAroundOutage starts new witnesses and injects one outage while clients request reboots. It
// verifies each client's result and returns the clients. retryable is the path of the client
// program that uses go-retryablehttp.
func rebootAroundOutage(t *testing.T, quorumOutage outage, retryable string) (clients []*retryingClient) {
	env := newTestEnv(t)
	hosts := numberedNames("h", requestsPerOutage)
	env.addHosts(hosts...)
	token := env.createPrincipal("monitor", access.KindServiceAccount, api.Grant{Role: "fencer"})
	leader := env.WaitLeader(t)
	victims := env.Others(leader)
	if quorumOutage.includesLeader {
		victims = []*lab.Node{leader, victims[0]}
	}

	plannedLossAt, firstLibrary := time.Now().Add(3*time.Second), rand.N(3)
	var running sync.WaitGroup
	defer running.Wait()
	for i, host := range hosts {
		client := &retryingClient{
			testEnv: env,
			host:    host,
			token:   token,
			library: []string{"curl", "urllib3", retryable}[(firstLibrary+i)%3],
			witness: env.Nodes[rand.N(3)],
			sendAt:  plannedLossAt.Add(quorumOutage.randomSendOffset(i)),
			key:     "reboot-" + host,
			waits:   rand.N(2) == 0,
			timeout: requestTimeout,
		}
		// The default timeout outlasts every outage here. It makes the wait for a deadline long, so
		// only a full run uses it.
		if isFullRun() && rand.N(2) == 0 {
			client.timeout = 0
		}
		// Only cuts are tested without an idempotency key. Otherwise a client could learn no more
		// than that its connection broke.
		if quorumOutage.method == "cut" && i%2 == 0 {
			client.key = ""
		}
		clients = append(clients, client)
		running.Go(client.requestReboot)
	}
	lab.Sleep(t, time.Until(plannedLossAt))
	end := quorumOutage.inject(env, victims)
	lostAt := time.Now()
	lab.Sleep(t, quorumOutage.length)
	end()
	running.Wait()
	env.WaitUpToDate(t)
	// A request that was wrongly reported as ended would take effect in this time.
	lab.Sleep(t, requestTimeout)

	slices.SortFunc(clients, func(a, b *retryingClient) int { return a.sendAt.Compare(b.sendAt) })
	for _, client := range clients {
		sinceLoss := func(at time.Time) time.Duration { return at.Sub(plannedLossAt).Round(time.Millisecond) }
		powerOffs := lab.Map(env.commandTimes(client.host, "ForceOff"), sinceLoss)
		t.Logf("%+7.2f s, %s; power-off commands at %v", client.sendAt.Sub(plannedLossAt).Seconds(), client, powerOffs)
		client.verifyAgainstBMC(lostAt)
	}
	return clients
}
