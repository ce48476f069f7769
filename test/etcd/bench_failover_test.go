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
	// writeInterval is how often a write is sent to each surviving node.
	writeInterval = 20 * time.Millisecond
	writeTimeout  = 5 * time.Second
)

// benchFailover measures the time from the death of the leader to the first write that a surviving
// node accepts. In each of the deaths rounds, the leader's process is killed. In every third round,
// a second measurement also makes its host disappear silently.
func benchFailover(t *testing.T, l *lab.Lab, sides [2]*cluster, deaths int) {
	t.Helper()
	all, notes := sides[:], []string{1: "etcd default", 2: "etcd tuned 20/200 ms"}
	if lab.BenchBaseline() == "" {
		all = append(all, &cluster{
			l.StartEtcd(t, "f", 50, "--heartbeat-interval", "20", "--election-timeout", "200"),
			t,
		})
	} else {
		notes[1] = "and so has the peer"
	}
	var killed, vanished [3][]time.Duration
	for round := range deaths {
		phase := rand.N(300 * time.Millisecond)
		for i, c := range all {
			killed[i] = append(killed[i], c.measureLeaderOutage(phase, false))
			if round%3 == 0 {
				vanished[i] = append(vanished[i], c.measureLeaderOutage(phase, true))
			}
		}
	}
	for i := 1; i < len(all); i++ {
		suffix, note := []string{2: "-tuned"}[i], "to the first write; ours heartbeat 300 ms, "+notes[i]
		(&lab.BenchSamples{killed[0], killed[i]}).Publish(t, "etcd-leader-killed"+suffix, note, 50, 100)
		(&lab.BenchSamples{vanished[0], vanished[i]}).Publish(t, "etcd-leader-vanished"+suffix, note, 50, 100)
	}
}

// measureLeaderOutage kills the leader, and returns the time until the first write that started
// after the kill has succeeded. phase delays the kill. With isolateHost, the leader's host stops
// responding too. The cluster is fully repaired afterwards.
func (c *cluster) measureLeaderOutage(phase time.Duration, isolateHost bool) time.Duration {
	c.t.Helper()
	leader := c.waitLeader()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var mu sync.Mutex
	var killedAt, firstWriteAt time.Time
	var work sync.WaitGroup
	for _, n := range c.Others(leader) {
		cli := c.dial(n)
		defer cli.Close()
		work.Go(func() {
			tick := time.NewTicker(writeInterval)
			defer tick.Stop()
			for ctx.Err() == nil {
				begin := time.Now()
				work.Go(func() {
					call, stop := context.WithTimeout(ctx, writeTimeout)
					defer stop()
					_, err := cli.Put(call, "/outage", benchValue)
					mu.Lock()
					defer mu.Unlock()
					startedAfterKill := !killedAt.IsZero() && begin.After(killedAt)
					if err == nil && startedAfterKill && firstWriteAt.IsZero() {
						firstWriteAt = time.Now()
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
	if isolateHost {
		c.Lab.Isolate(c.t, leader.Host)
	}
	leader.Kill()
	mu.Lock()
	killedAt = time.Now()
	mu.Unlock()
	lab.WaitFor(c.t, lab.DefaultTimeout, "a write", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return !firstWriteAt.IsZero()
	})
	cancel()
	work.Wait()
	if isolateHost {
		c.Lab.Heal(c.t, leader.Host)
	}
	c.Start(c.t, leader)
	c.waitAllInSync()
	took := firstWriteAt.Sub(killedAt)
	c.t.Logf("%s died (host gone: %t) at %s: first write after %s",
		leader.Name, isolateHost, killedAt.UTC().Format("15:04:05.000"), took.Round(time.Millisecond))
	return took
}

// waitAllInSync waits until all three nodes have applied the same index and agree on a leader, so
// that the next kill hits a healthy cluster.
func (c *cluster) waitAllInSync() {
	c.t.Helper()
	lab.Wait(c.t, lab.DefaultTimeout, "three nodes of one state", func(ctx context.Context) error {
		var applied, leaders [3]uint64
		for i, n := range c.Nodes {
			st, err := c.queryStatus(ctx, n)
			if err != nil {
				return err
			}
			applied[i] = st.RaftAppliedIndex
			leaders[i] = st.Leader
		}
		haveSameIndex := applied[0] == applied[1] && applied[1] == applied[2]
		haveSameLeader := leaders[0] != 0 && leaders[0] == leaders[1] && leaders[1] == leaders[2]
		if !haveSameIndex || !haveSameLeader {
			return errors.New("they differ")
		}
		return nil
	})
	c.sleep(time.Second)
}
