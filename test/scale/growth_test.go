//go:build integration

package scale

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Patroni's defaults.
const (
	ttl      = 30 * time.Second
	loopWait = 10 * time.Second
)

// figures are those of one side, by "name unit".
type figures map[string]float64

func TestGrowth(t *testing.T) {
	if !*enabled {
		t.Skip("make bench-growth runs it, in a network of its own")
	}
	curves := map[string]map[int][2]float64{}
	measure := func(scene string, n int, play func(*trio, int) figures) {
		var sides [2]figures
		for i, side := range []string{"ours", "etcd"} {
			t.Run(fmt.Sprint(scene, "-", n, "-", side), func(t *testing.T) { sides[i] = play(newTrio(t, i == 0, n), n) })
		}
		for _, key := range slices.Sorted(maps.Keys(sides[0])) {
			what, unit, _ := strings.Cut(key, " ")
			lab.BenchResult{Name: fmt.Sprint("growth-", n, "-", what), Unit: unit, Ours: sides[0][key], Peer: sides[1][key]}.Publish(t)
			if curves[what] == nil {
				curves[what] = map[int][2]float64{}
			}
			curves[what][n] = [2]float64{sides[0][key], sides[1][key]}
		}
	}
	for _, n := range []int{100, 1000, 3000, 10_000} {
		if n <= 3000 { // beyond that the members alone need more than a small machine has
			measure("working", n, working)
		}
		measure("resting", n, resting)
	}
	must.NoError(t, os.WriteFile("../../out/growth.svg", picture(curves), 0o644))
}

// times are how long renewals and turns took, in milliseconds.
type times struct {
	mu              sync.Mutex
	renewals, turns []float64
}

func (m *times) add(renewal, turn time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.renewals, m.turns = append(m.renewals, 1000*renewal.Seconds()), append(m.turns, 1000*turn.Seconds())
}

func (m *times) take() (renewals, turns []float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	renewals, turns, m.renewals, m.turns = m.renewals, m.turns, nil, nil
	return renewals, turns
}

// working starts clusters within 10 s, or 200 a second, and lets them take their turns. Of 1,000 or more, three holders in ten then fall silent.
func working(c *trio, n int) figures {
	ctx, cancel := context.WithCancel(c.t.Context())
	site, fail := context.WithCancel(ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	defer fail()
	must.NoError(c.t, fakepatroni.ServeProbes(ctx, "", 8008))
	must.NoError(c.t, fakepatroni.ServeProbes(site, "", 8009))
	var took times
	start := max(loopWait, time.Duration(n)*5*time.Millisecond)
	var members []*fakepatroni.Member
	for i := range 2 * n {
		life, k := ctx, i/2
		m := &fakepatroni.Member{
			Cluster: fakepatroni.ClusterName(k), Name: "ab"[i%2:][:1], Primary: i%2 == 0, Address: fakepatroni.MemberAddress(k, i%2), Port: 8008,
			Servers: slices.Concat(c.servers[i%3:], c.servers[:i%3]), TTL: ttl, LoopWait: loopWait,
		}
		if m.Primary && k%10 < 3 {
			life, m.Port = site, 8009
		} else if m.Primary {
			m.ObserveLatency = took.add
		}
		members = append(members, m)
		all.Go(func() {
			time.Sleep(start * time.Duration(i) / time.Duration(2*n))
			m.Run(life)
		})
	}
	time.Sleep(start)
	_, settled := c.spent(func() {
		c.until("a leader in each cluster", func() bool {
			for pair := range slices.Chunk(members, 2) {
				if pair[0].PrimarySince.Load()+pair[1].PrimarySince.Load() == 0 || pair[1].CompletedLoops.Load() == 0 {
					return false
				}
			}
			return true
		})
	})
	if settled >= 60 {
		return figures{"settled s": settled}
	}
	time.Sleep(loopWait / 2)
	took.take()
	processor, seconds := c.spent(func() { time.Sleep(2 * loopWait) })
	renewals, turns := took.take()
	f := figures{
		"settled s": settled, "turn-p50 ms": lab.Percentile(turns, 50), "turn-p99 ms": lab.Percentile(turns, 99), "renewal-p99 ms": lab.Percentile(renewals, 99),
		"processor cores": processor / seconds, "memory-connected MiB": c.MaxMemoryMiB(c.t, "VmRSS"),
	}
	if n >= 1000 {
		f["site-decided s"] = c.silence(members, fail)
		renewals, _ = took.take()
		f["site-renewal-p99 ms"] = lab.Percentile(renewals, 99)
	}
	for _, m := range members {
		f["leases-lost "] += float64(m.LeasesLost.Load())
	}
	return f
}

var decision = regexp.MustCompile(`event=planned-fence-off \S+ cluster=(\S+)`)

// silence ends a site, and returns how many seconds after the TTL the last of its clusters was decided: the witnesses
// have ordered the power-off; with etcd, the other member leads.
func (c *trio) silence(members []*fakepatroni.Member, fail func()) float64 {
	open := map[string]*fakepatroni.Member{}
	for pair := range slices.Chunk(members, 2) {
		if pair[0].Port != pair[1].Port && pair[0].PrimarySince.Load() != 0 {
			open[pair[1].Cluster] = pair[1]
		}
	}
	fail()
	time.Sleep(ttl)
	read := 0
	_, took := c.spent(func() {
		c.until("all decisions", func() bool {
			log, _ := os.ReadFile(c.Nodes[0].LogPath)
			for _, m := range decision.FindAllSubmatch(log[read:], -1) {
				delete(open, string(m[1]))
			}
			read = max(0, len(log)-1000)
			maps.DeleteFunc(open, func(_ string, m *fakepatroni.Member) bool { return m.PrimarySince.Load() != 0 })
			return len(open) == 0
		})
	})
	return took
}

// resting gives clusters their keys and leases but no turns, and lets a hundred of them change their holder.
func resting(c *trio, n int) figures {
	ctx := c.t.Context()
	must.NoError(c.t, fakepatroni.ServeProbes(ctx, "", 8008))
	cli := must.Get(clientv3.New(clientv3.Config{Endpoints: c.servers[:1]}))(c.t)
	defer cli.Close()
	leases := make([][2]clientv3.LeaseID, n)
	key := func(i int, rest string) string { return "/service/" + fakepatroni.ClusterName(i) + "/" + rest }
	member := func(i, j int, role string) clientv3.Op {
		return clientv3.OpPut(key(i, "members/"+"ab"[j:][:1]), fakepatroni.MemberJSON(fakepatroni.MemberAddress(i, j), 8008, role, 1), clientv3.WithLease(leases[i][j]))
	}
	lead := func(i, j int) clientv3.Op {
		return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key(i, "leader")), "=", 0)},
			[]clientv3.Op{clientv3.OpPut(key(i, "leader"), "ab"[j:][:1], clientv3.WithLease(leases[i][j]))}, nil)
	}
	do := func(ops ...clientv3.Op) error {
		for _, op := range ops {
			if _, err := cli.Do(ctx, op); err != nil {
				return err
			}
		}
		return nil
	}
	var fill errgroup.Group
	fill.SetLimit(32)
	for i := range n {
		fill.Go(func() error {
			for j := range 2 {
				l, err := cli.Grant(ctx, 3600)
				if err != nil {
					return err
				}
				leases[i][j] = l.ID
			}
			return do(clientv3.OpPut(key(i, "config"), `{"ttl":3600,"loop_wait":1200}`), member(i, 0, "primary"), member(i, 1, "replica"), lead(i, 0))
		})
	}
	must.NoError(c.t, fill.Wait())
	time.Sleep(3 * time.Second)
	const changes = 100
	var follows []float64
	processor, _ := c.spent(func() {
		for i := range changes {
			must.NoError(c.t, do(member(i, 0, "replica"), clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value(key(i, "leader")), "=", "a")}, []clientv3.Op{clientv3.OpDelete(key(i, "leader"))}, nil)))
			began := time.Now()
			must.NoError(c.t, do(lead(i, 1), member(i, 1, "primary")))
			for c.ours && time.Since(began) < loopWait {
				if r, err := dns.Exchange(new(dns.Msg).SetQuestion("primary."+fakepatroni.ClusterName(i)+"."+fakepatroni.Zone, dns.TypeA), c.Nodes[1+i%2].Addr(5353)); err == nil && strings.Contains(fmt.Sprint(r.Answer), fakepatroni.MemberAddress(i, 1)) {
					break
				}
				time.Sleep(2 * time.Millisecond)
			}
			follows = append(follows, 1000*time.Since(began).Seconds())
		}
	})
	f := figures{"change-processor ms": 1000 * processor / 3 / changes, "memory MiB": c.MaxMemoryMiB(c.t, "VmRSS")}
	if c.ours {
		f["dns-p50 ms"], f["dns-p99 ms"] = lab.Percentile(follows, 50), lab.Percentile(follows, 99)
	}
	return f
}

var enabled = flag.Bool("growth", false, "run the benchmarks, which need a network namespace and all CPU cores")
