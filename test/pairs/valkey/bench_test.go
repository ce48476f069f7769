//go:build integration

package valkey

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

const benchWriteInterval = 20 * time.Millisecond

// TestBenchSentinel compares the write outage under Quorate and under Sentinel after a silent power
// loss of the primary. Both use the same servers and the same client. The client writes to both
// hosts, so the way in which clients find the primary does not affect the result. Each run uses a
// new pair.
func TestBenchSentinel(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled("sentinel") {
		t.Skip("other parts of `make bench` were chosen")
	}
	// A lease expires between 2/3 and 1 TTL after the loss. Sentinel counts from its first
	// unanswered ping, which is 0 to 1 s after the loss. On average, a Sentinel timeout of 2800 ms
	// therefore detects the loss as early as a TTL of 4 s.
	sides := []func(*testing.T) time.Duration{
		quorateBenchmark(10, "", false),
		sentinelBenchmark(30000),
		quorateBenchmark(4, "", false),
		sentinelBenchmark(4000),
		sentinelBenchmark(2800),
		quorateBenchmark(10, "", true),
		quorateBenchmark(10, "self_fencing: software", true),
	}
	seconds := make([][]float64, len(sides))
	for round := range runs {
		for k := range sides {
			i := (k + round) % len(sides)
			t.Run(fmt.Sprint(round, "-", i), func(t *testing.T) {
				seconds[i] = append(seconds[i], sides[i](t).Seconds())
			})
		}
	}
	version := strings.Join(strings.Fields(lab.LocalHost(t).Run(t, productName()+"-server", "--version"))[:3], " ")
	lab.MedianResult("sentinel-defaults", "s", version+"; ttl 10 s, down-after 30 s", seconds[0], seconds[1]).Publish(t)
	lab.MedianResult("sentinel-same-setting", "s", version+"; ttl 4 s, down-after 4 s", seconds[2], seconds[3]).
		Publish(t)
	lab.MedianResult("sentinel-same-detection", "s", version+"; ttl 4 s, down-after 2.8 s", seconds[2], seconds[4]).
		Publish(t)
	lab.MedianResult("sentinel-found-off", "s", version+"; defaults, the BMC says off already", seconds[5], seconds[1]).
		Publish(t)
	lab.MedianResult("sentinel-found-off-guard", "s", version+"; the same with self_fencing: software", seconds[6],
		seconds[1]).Publish(t)
}

// measureOutage calls cutPower at a random point of the monitoring loop, whose period is loop. It
// waits until the primary's peer acknowledges writes, and returns the longest write outage.
func measureOutage(
	t *testing.T, client *pairs.Client, primary *pairs.Member, loop time.Duration, cutPower func(),
) time.Duration {
	lab.Sleep(t, rand.N(loop))
	began := time.Now()
	cutPower()
	lab.Wait(t, 4*lab.DefaultTimeout, "writes at the other host", func(context.Context) error {
		return client.CheckAckedSince(began, primary.Peer.Name)
	})
	return client.LongestOutage(began)
}

// quorateBenchmark returns a function that measures one failover with the given lease TTL in
// seconds. If foundOff is set, the BMC already reports the host as off after the power loss.
func quorateBenchmark(ttl int, clusterYAML string, foundOff bool) func(*testing.T) time.Duration {
	return func(t *testing.T) time.Duration {
		p := pairs.Open(t, pairs.Options{
			Service:       &service{},
			Port:          port,
			TTL:           time.Duration(ttl) * time.Second,
			ClusterYAML:   clusterYAML,
			WriteInterval: benchWriteInterval,
			RealClock:     true,
		})
		holder := p.Heal(t)
		return measureOutage(t, p.Client, holder, p.TTL/3, func() {
			p.CutPower(t, holder)
			if foundOff {
				holder.BMC.SetPower(t, "Off")
			}
		})
	}
}

// sentinelBenchmark returns a function that measures one failover with three Sentinels. downAfter
// is their down-after-milliseconds setting.
func sentinelBenchmark(downAfter int) func(*testing.T) time.Duration {
	return func(t *testing.T) time.Duration {
		l := lab.Open(t)
		both := pairs.NewMembers(t, l)
		a, b := both[0], both[1]
		a.Host.Run(t, writeServerConfig(t, a.Dir, a.Host.IP(), "")...)
		b.Host.Run(t, writeServerConfig(t, b.Dir, b.Host.IP(), fmt.Sprint("replicaof ", a.Host.IP(), " ", port))...)
		client := pairs.NewClient(t, &service{}, benchWriteInterval, both)
		lab.Wait(t, lab.DefaultTimeout, "the replica", func(ctx context.Context) error {
			rows, err := (&service{}).Rows(ctx, b)
			if err != nil {
				return err
			}
			return lab.ErrorUnless(len(rows) > 0, "no rows")
		})
		var dirs []string
		for i := range 3 {
			dir := fmt.Sprint(l.DataDir(), "/s", i)
			conf := lab.WriteFile(t, dir, "conf", fmt.Sprintf("protected-mode no\nunixsocket %s/s\n"+
				"sentinel monitor p %s %d 2\nsentinel down-after-milliseconds p %d\n",
				dir, a.Host.IP(), port, downAfter))
			l.AddHost(t, fmt.Sprint("s", i), 11+i).MustStart(t, lab.Command{
				Argv: []string{productName() + "-sentinel", conf},
			})
			dirs = append(dirs, dir)
		}
		for _, dir := range dirs {
			lab.Wait(t, lab.DefaultTimeout, "the Sentinels to know all", func(ctx context.Context) error {
				seen, err := redis.StringMap(sendCommand(ctx, dir, "SENTINEL", "MASTER", "p"))
				replicas, _ := sendCommand(ctx, dir, "SENTINEL", "REPLICAS", "p") // An error fails the last check.
				if err != nil {
					return err
				}
				if err := lab.ErrorUnless(seen["num-other-sentinels"] == "2", seen); err != nil {
					return err
				}
				return lab.CheckContains(fmt.Sprintf("%s", replicas), "master-link-status ok")
			})
		}
		return measureOutage(t, client, a, time.Second, func() {
			l.Isolate(t, a.Host)
			a.Host.KillAll(t)
		})
	}
}
