//go:build integration

package etcd

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

const (
	askEvery = 20 * time.Millisecond // how often each survivor is asked to write
	askLimit = 5 * time.Second
)

// benchFailover measures the time from the death of the leader to the first
// write that a survivor takes: its process killed, and its host gone silently.
func benchFailover(t *testing.T, l *lab.Lab, sides [2]*cluster, deaths int) {
	t.Helper()
	all, notes := sides[:], []string{1: "etcd default", 2: "etcd tuned 20/200 ms"}
	if lab.BenchBaseline() == "" {
		all = append(all, &cluster{l.StartEtcd(t, "f", 50, "--heartbeat-interval", "20", "--election-timeout", "200"), t})
	} else {
		notes[1] = "and so has the peer"
	}
	var killed, vanished [3][]time.Duration
	for round := range deaths {
		phase := rand.N(300 * time.Millisecond)
		for i, c := range all {
			killed[i] = append(killed[i], c.outage(phase, false))
			if round%3 == 0 {
				vanished[i] = append(vanished[i], c.outage(phase, true))
			}
		}
	}
	for i := 1; i < len(all); i++ {
		suffix, note := []string{2: "-tuned"}[i], "to the first write; ours heartbeat 300 ms, "+notes[i]
		(&lab.BenchSamples{killed[0], killed[i]}).Publish(t, "etcd-leader-killed"+suffix, note, 50, 100)
		(&lab.BenchSamples{vanished[0], vanished[i]}).Publish(t, "etcd-leader-vanished"+suffix, note, 50, 100)
	}
}

// outage kills the leader and returns the time to the first write that was
// begun and confirmed after it. It leaves the cluster whole.
func (c *cluster) outage(phase time.Duration, vanish bool) time.Duration {
	c.t.Helper()
	leader := c.waitLeader()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var mu sync.Mutex
	var dead, first time.Time
	var work sync.WaitGroup
	for _, n := range c.Others(leader) {
		cli := c.dial(n)
		defer cli.Close()
		work.Go(func() {
			tick := time.NewTicker(askEvery)
			defer tick.Stop()
			for ctx.Err() == nil {
				begin := time.Now()
				work.Go(func() {
					call, stop := context.WithTimeout(ctx, askLimit)
					defer stop()
					_, err := cli.Put(call, "/outage", value)
					mu.Lock()
					defer mu.Unlock()
					if err == nil && !dead.IsZero() && begin.After(dead) && first.IsZero() {
						first = time.Now()
					}
				})
				select {
				case <-ctx.Done():
				case <-tick.C:
				}
			}
		})
	}
	c.sleep(500*time.Millisecond + phase)
	if vanish {
		c.Lab.Isolate(c.t, leader.Host)
	}
	leader.Kill()
	mu.Lock()
	dead = time.Now()
	mu.Unlock()
	lab.WaitFor(c.t, lab.DefaultTimeout, "a write", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return !first.IsZero()
	})
	cancel()
	work.Wait()
	if vanish {
		c.Lab.Heal(c.t, leader.Host)
	}
	c.Start(c.t, leader)
	c.waitWhole()
	took := first.Sub(dead)
	c.t.Logf("%s died (host gone: %t) at %s: first write after %s", leader.Name, vanish, dead.UTC().Format("15:04:05.000"), took.Round(time.Millisecond))
	return took
}

// waitWhole waits until all nodes have applied the same, so that the next death
// finds three of them.
func (c *cluster) waitWhole() {
	c.t.Helper()
	lab.Wait(c.t, lab.DefaultTimeout, "three nodes of one state", func(ctx context.Context) error {
		var applied, leaders [3]uint64
		for i, n := range c.Nodes {
			st, err := c.status(ctx, n)
			if err != nil {
				return err
			}
			applied[i], leaders[i] = st.RaftAppliedIndex, st.Leader
		}
		if applied[0] != applied[1] || applied[1] != applied[2] || leaders[0] == 0 || leaders[0] != leaders[1] || leaders[1] != leaders[2] {
			return errors.New("they differ")
		}
		return nil
	})
	c.sleep(time.Second)
}
