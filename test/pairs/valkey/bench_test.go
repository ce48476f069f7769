//go:build integration

package valkey

import (
	"cmp"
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

const every = 20 * time.Millisecond

// TestBenchSentinel measures the write outage after a silent power loss of the primary: the same servers and the same client,
// which writes to both hosts, so that neither side's way to find the primary counts. Each run has a new pair.
func TestBenchSentinel(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled("sentinel") {
		t.Skip("other parts of `make bench` were chosen")
	}
	// A lease ends 2/3 to 1 ttl after the loss; Sentinel counts from its first ping without an answer, 0 to 1 s after it.
	// So 2800 ms notice as early as a ttl of 4 s, on average.
	sides := []func(*testing.T) time.Duration{
		ours(10, "", false), sentinel(30000), ours(4, "", false), sentinel(4000), sentinel(2800),
		ours(10, "", true), ours(10, "self_fencing: software", true),
	}
	seconds := make([][]float64, len(sides))
	for round := range runs {
		for k := range sides {
			i := (k + round) % len(sides)
			t.Run(fmt.Sprint(round, "-", i), func(t *testing.T) { seconds[i] = append(seconds[i], sides[i](t).Seconds()) })
		}
	}
	version := strings.Join(strings.Fields(lab.LocalHost(t).Run(t, product()+"-server", "--version"))[:3], " ")
	lab.MedianResult("sentinel-defaults", "s", version+"; ttl 10 s, down-after 30 s", seconds[0], seconds[1]).Publish(t)
	lab.MedianResult("sentinel-same-setting", "s", version+"; ttl 4 s, down-after 4 s", seconds[2], seconds[3]).Publish(t)
	lab.MedianResult("sentinel-same-detection", "s", version+"; ttl 4 s, down-after 2.8 s", seconds[2], seconds[4]).Publish(t)
	lab.MedianResult("sentinel-found-off", "s", version+"; defaults, the BMC says off already", seconds[5], seconds[1]).Publish(t)
	lab.MedianResult("sentinel-found-off-guard", "s", version+"; the same with self_fencing: software", seconds[6], seconds[1]).Publish(t)
}

// outage takes the power at any moment of both sides' loops.
func outage(t *testing.T, c *pairs.Client, primary *pairs.Member, loop time.Duration, lose func()) time.Duration {
	lab.Sleep(t, rand.N(loop))
	began := time.Now()
	lose()
	lab.Wait(t, 4*lab.DefaultTimeout, "writes at the other host", func(context.Context) error { return c.CheckAckedSince(began, primary.Peer.Name) })
	return c.LongestOutage(began)
}

func ours(ttl int, lease string, foundOff bool) func(*testing.T) time.Duration {
	return func(t *testing.T) time.Duration {
		p := pairs.Open(t, pairs.Options{Service: &service{}, Port: port, TTL: time.Duration(ttl) * time.Second, ClusterYAML: lease, WriteInterval: every, RealClock: true})
		holder := p.Heal(t)
		return outage(t, p.Client, holder, p.TTL/3, func() {
			if p.CutPower(t, holder); foundOff {
				holder.BMC.SetPower(t, "Off")
			}
		})
	}
}

func sentinel(downAfter int) func(*testing.T) time.Duration {
	return func(t *testing.T) time.Duration {
		l := lab.Open(t)
		both := pairs.NewMembers(t, l)
		a, b := both[0], both[1]
		a.Host.Run(t, configure(t, a.Dir, a.Host.IP(), "")...)
		b.Host.Run(t, configure(t, b.Dir, b.Host.IP(), fmt.Sprint("replicaof ", a.Host.IP(), " ", port))...)
		client := pairs.NewClient(t, &service{}, every, both)
		lab.Wait(t, lab.DefaultTimeout, "the replica", func(ctx context.Context) error {
			rows, err := (&service{}).Rows(ctx, b)
			return cmp.Or(err, lab.ErrorUnless(len(rows) > 0, "no rows"))
		})
		var dirs []string
		for i := range 3 {
			dir := fmt.Sprint(l.DataDir(), "/s", i)
			conf := lab.WriteFile(t, dir, "conf", fmt.Sprintf("protected-mode no\nunixsocket %s/s\nsentinel monitor p %s %d 2\nsentinel down-after-milliseconds p %d\n", dir, a.Host.IP(), port, downAfter))
			l.AddHost(t, fmt.Sprint("s", i), 11+i).MustStart(t, lab.Command{Argv: []string{product() + "-sentinel", conf}})
			dirs = append(dirs, dir)
		}
		for _, dir := range dirs {
			lab.Wait(t, lab.DefaultTimeout, "the Sentinels to know all", func(ctx context.Context) error {
				seen, err := redis.StringMap(ask(ctx, dir, "SENTINEL", "MASTER", "p"))
				replicas, _ := ask(ctx, dir, "SENTINEL", "REPLICAS", "p") // none is not enough
				return cmp.Or(err, lab.ErrorUnless(seen["num-other-sentinels"] == "2", seen), lab.CheckContains(fmt.Sprintf("%s", replicas), "master-link-status ok"))
			})
		}
		return outage(t, client, a, time.Second, func() {
			l.Isolate(t, a.Host)
			a.Host.KillAll(t)
		})
	}
}
