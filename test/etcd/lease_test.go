//go:build integration

package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	leaseTTL      = 6 // leaseTTL is in seconds.
	leaseElection = 300 * time.Millisecond
	// maxLeaseLifetime is how long a lease may live after its last renewal if the leader does not
	// change.
	maxLeaseLifetime = leaseTTL*time.Second + 2*leaseElection + time.Second
	// loadSlack is the additional delay that the tests allow for a loaded machine.
	loadSlack = 5 * time.Second
)

// renewer keeps one lease alive. It uses one node for as long as that node responds, and then moves
// to the next.
type renewer struct {
	id      clientv3.LeaseID
	key     string
	clients []*clientv3.Client

	stop chan struct{} // Closing it stops the renewals.

	mu             sync.Mutex
	renewalSentAt  time.Time // renewalSentAt is when the last acknowledged renewal was sent.
	renewalAckedAt time.Time // renewalAckedAt is when that renewal was acknowledged.
	// longestGap is the longest time between the sending of two acknowledged renewals.
	longestGap time.Duration
	lostErr    error
	deletedAt  time.Time // deletedAt is when the watch saw the deletion of the key.
}

// run renews the lease until stop is closed, three times per TTL, and more often while no node
// responds. It relies on the same guarantee as Patroni: a lease lives for at least one TTL after an
// acknowledged renewal was sent.
func (r *renewer) run(ctx context.Context) {
	clientIndex := 0
	for {
		begin := time.Now()
		call, cancel := context.WithTimeout(ctx, 2*time.Second)
		resp, err := r.clients[clientIndex].KeepAliveOnce(call, r.id)
		cancel()
		wait := leaseTTL * time.Second / 3
		switch {
		case err == nil && resp.TTL > 0:
			r.mu.Lock()
			r.longestGap = max(r.longestGap, begin.Sub(r.renewalSentAt))
			r.renewalSentAt = begin
			r.renewalAckedAt = time.Now()
			r.mu.Unlock()
		case errors.Is(err, rpctypes.ErrLeaseNotFound):
			r.mu.Lock()
			r.lostErr = fmt.Errorf("lease %x: not found %s after a successful renewal was sent",
				r.id, time.Since(r.renewalSentAt))
			r.mu.Unlock()
			return
		default:
			clientIndex = (clientIndex + 1) % len(r.clients)
			wait = 100 * time.Millisecond
		}
		select {
		case <-r.stop:
			return
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// renewerGroup is a set of leases with their renewers, and a watch on their keys.
type renewerGroup struct {
	c    *cluster
	all  []*renewer
	work sync.WaitGroup
}

// startRenewers creates count leases with one key each, and keeps them alive until they are stopped
// or the test ends.
func startRenewers(c *cluster, count int) *renewerGroup {
	c.t.Helper()
	var clients []*clientv3.Client
	for _, n := range c.Nodes {
		clients = append(clients, c.dial(n))
	}
	anyNodeClient := c.dial(c.Nodes...)
	group := &renewerGroup{c: c}
	ctx, cancel := context.WithCancel(c.t.Context())
	watched := anyNodeClient.Watch(ctx, "/lease/", clientv3.WithPrefix())
	for i := range count {
		begin := time.Now()
		grant := must.Get(anyNodeClient.Grant(ctx, leaseTTL))(c.t)
		r := &renewer{
			id:             grant.ID,
			key:            fmt.Sprintf("/lease/%d", i),
			stop:           make(chan struct{}),
			renewalSentAt:  begin,
			renewalAckedAt: begin,
		}
		if _, err := anyNodeClient.Put(ctx, r.key, "", clientv3.WithLease(r.id)); err != nil {
			c.t.Fatal(err)
		}
		for j := range clients { // Each renewer starts at a different node.
			r.clients = append(r.clients, clients[(i+j)%len(clients)])
		}
		group.all = append(group.all, r)
		group.work.Go(func() { r.run(ctx) })
	}
	byKey := map[string]*renewer{}
	for _, r := range group.all {
		byKey[r.key] = r
	}
	group.work.Go(func() { group.watchDeletions(watched, byKey) })
	c.t.Cleanup(func() {
		cancel()
		group.work.Wait()
	})
	return group
}

// watchDeletions records when the keys are deleted. It fails the test at once if a key is deleted
// less than one TTL after an acknowledged renewal was sent.
func (group *renewerGroup) watchDeletions(events clientv3.WatchChan, byKey map[string]*renewer) {
	for resp := range events {
		now := time.Now()
		for _, e := range resp.Events {
			r := byKey[string(e.Kv.Key)]
			if e.Type != clientv3.EventTypeDelete || r == nil {
				continue
			}
			r.mu.Lock()
			r.deletedAt = now
			if age := now.Sub(r.renewalSentAt); age < leaseTTL*time.Second {
				group.c.t.Errorf(
					"lease %x expired %s after a successful renewal was sent, want at least the TTL of %ds",
					r.id, age, leaseTTL,
				)
			}
			r.mu.Unlock()
		}
	}
}

// checkNoLeaseLost fails the test if a lease is gone although it was always renewed within its TTL.
// when names the phase of the test in the messages.
func (group *renewerGroup) checkNoLeaseLost(when string) {
	group.c.t.Helper()
	var longest time.Duration
	for _, r := range group.all {
		r.mu.Lock()
		longest = max(longest, r.longestGap)
		if (r.lostErr != nil || !r.deletedAt.IsZero()) && r.longestGap < leaseTTL*time.Second {
			group.c.t.Errorf("%s: lease %x is gone though it was renewed every %s at most: %v",
				when, r.id, r.longestGap, r.lostErr)
		}
		r.mu.Unlock()
	}
	group.c.t.Logf("%s: longest time between two answered renewals %s", when, longest.Round(time.Millisecond))
}

// waitExpired waits until the leases of the stopped renewers are gone, and returns the longest time
// that one lived after its last acknowledged renewal. It fails the test if a lease lives longer
// than bound.
func (group *renewerGroup) waitExpired(stopped []*renewer, bound time.Duration) time.Duration {
	group.c.t.Helper()
	var longest time.Duration
	for _, r := range stopped {
		for {
			r.mu.Lock()
			gone, answered := r.deletedAt, r.renewalAckedAt
			r.mu.Unlock()
			if !gone.IsZero() {
				longest = max(longest, gone.Sub(answered))
				break
			}
			if time.Since(answered) > bound {
				group.c.t.Errorf("lease %x is still there %s after its last renewal", r.id, time.Since(answered))
				return bound
			}
			group.c.sleep(20 * time.Millisecond)
		}
	}
	return longest
}

// stopRenewers stops the last count renewers, removes them from the group and returns them.
func (group *renewerGroup) stopRenewers(count int) []*renewer {
	stopped := group.all[len(group.all)-count:]
	group.all = group.all[:len(group.all)-count]
	for _, r := range stopped {
		close(r.stop)
	}
	return stopped
}

// TestLeases keeps leases alive through all witnesses while the leader is paused, changed every
// half TTL, and cut off. No lease may expire early.
//
// Each witness runs in a separate time namespace, so that the monotonic clocks of two leaders are
// unrelated. The test does not step a clock, because on one machine that would affect every
// process.
func TestLeases(t *testing.T) {
	t.Parallel()
	wrappers := map[string][]string{
		"w2": {"unshare", "-T", "--monotonic=100000"},
		"w3": {"unshare", "-T", "--monotonic=5000000"},
	}
	c := startWitnesses(t, lab.Open(t), lab.WitnessOptions{Prepare: func(n *lab.Node) { n.Wrapper = wrappers[n.Name] }})
	group := startRenewers(c, 90)
	for range max(1, soakRounds()) {
		group.injectFaults()
	}
	c.waitLeader()
	c.sleep(leaseTTL * time.Second / 2)
	group.checkNoLeaseLost("at the end")
	took := group.waitExpired(group.stopRenewers(40), maxLeaseLifetime+loadSlack)
	t.Logf("leader stays: the last of 40 leases ended %s after its last renewal (bound %s)",
		took.Round(time.Millisecond), maxLeaseLifetime)
}

// injectFaults pauses, kills and cuts off the leader, and checks after each kind of fault that no
// lease was lost.
func (group *renewerGroup) injectFaults() {
	c := group.c
	pauses := []time.Duration{300 * time.Millisecond, time.Second, 5 * time.Second}
	if soakRounds() > 0 {
		pauses = append(pauses, 40*time.Second)
	}
	for _, d := range pauses {
		c.pauseNode(c.waitLeader(), d)
		c.sleep(time.Second)
		group.checkNoLeaseLost(fmt.Sprintf("leader paused for %s", d))
	}
	for range 4 {
		c.killLeader(leaseTTL * time.Second / 2)
	}
	group.checkNoLeaseLost("leader changed every half TTL")
	for range 2 {
		c.cutOff(c.waitLeader(), leaseTTL*time.Second)
		c.sleep(time.Second)
		group.checkNoLeaseLost("leader cut off for a TTL")
	}
}

// TestLeaseExpiresDespiteLeaderChanges measures how long leases that are no longer renewed live
// while the leader changes every half TTL. They must expire once the changes stop. The delay that
// the changes cause is logged.
func TestLeaseExpiresDespiteLeaderChanges(t *testing.T) {
	t.Parallel()
	c := startWitnesses(t, lab.Open(t), lab.WitnessOptions{})
	group := startRenewers(c, 12)
	c.sleep(leaseTTL * time.Second)
	stopped := group.stopRenewers(10)
	const changing = 4
	for range changing {
		c.killLeader(leaseTTL * time.Second / 2)
	}
	c.waitLeader()
	took := group.waitExpired(stopped, time.Duration(changing)*leaseTTL*time.Second+maxLeaseLifetime+loadSlack)
	group.checkNoLeaseLost("those with a keeper")
	t.Logf("leader changed %d times, "+
		"every %ds: the last of 10 leases ended %s after its last renewal (bound if the leader stays: %s)",
		changing, leaseTTL/2, took.Round(time.Millisecond), maxLeaseLifetime)
}
