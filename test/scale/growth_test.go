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

// These are Patroni's default values for the lease TTL and for the pause of its main loop.
const (
	ttl      = 30 * time.Second
	loopWait = 10 * time.Second
)

// The benchmarks stop waiting after these times, and record the elapsed time as a lower bound.
const (
	startTimeout    = time.Minute
	decisionTimeout = 4 * time.Minute // The baseline needs more than a minute on two CPU cores.
)

// isLowerBound reports whether the value of a measurement only shows that a wait has timed out.
func isLowerBound(key string, value float64) bool {
	timeout, hasTimeout := map[string]time.Duration{"settled s": startTimeout, "site-decided s": decisionTimeout}[key]
	return hasTimeout && value >= timeout.Seconds()
}

// measurements holds the results for one system, Quorate or etcd. A key has the form "name unit".
type measurements map[string]float64

// TestGrowth runs each scenario at each size against both systems, publishes the results, and draws
// them in out/growth.svg.
func TestGrowth(t *testing.T) {
	requireOwnNetwork(t)
	// curves holds the results for Quorate and etcd, by measurement name and number of clusters.
	curves := map[string]map[int][2]float64{}
	measure := func(scenario string, clusters int, run func(*benchCluster, int) measurements) {
		var sides [2]measurements
		for i, side := range []system{systemQuorate, systemEtcd} {
			t.Run(fmt.Sprint(scenario, "-", clusters, "-", side), func(t *testing.T) {
				sides[i] = run(newBenchCluster(t, side, clusters), clusters)
			})
		}
		for _, key := range slices.Sorted(maps.Keys(sides[0])) {
			what, unit, _ := strings.Cut(key, " ")
			if isLowerBound(key, max(sides[0][key], sides[1][key])) {
				t.Logf("%s was not measured with %d clusters, because the wait timed out", what, clusters)
				continue
			}
			lab.BenchResult{
				Name: fmt.Sprint("growth-", clusters, "-", what),
				Unit: unit,
				Ours: sides[0][key],
				Peer: sides[1][key],
			}.Publish(t)
			if curves[what] == nil {
				curves[what] = map[int][2]float64{}
			}
			curves[what][clusters] = [2]float64{sides[0][key], sides[1][key]}
		}
	}
	for _, clusters := range []int{100, 1000, 3000, 10_000} {
		// With more clusters, the simulated members alone would overload a small machine.
		if clusters <= 3000 {
			measure("working", clusters, measureActiveClusters)
		}
		measure("resting", clusters, measureIdleClusters)
	}
	must.NoError(t, os.WriteFile("../../out/growth.svg", renderChart(curves), 0o644))
}

// latencies collects the durations of lease renewals and of whole iterations of Patroni's main
// loop, in milliseconds.
type latencies struct {
	mu              sync.Mutex
	renewals, loops []float64
}

func (m *latencies) add(renewal, loop time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.renewals = append(m.renewals, 1000*renewal.Seconds())
	m.loops = append(m.loops, 1000*loop.Seconds())
}

// takeAll returns the samples that were collected so far, and starts a new collection.
func (m *latencies) takeAll() (renewals, loops []float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	renewals = m.renewals
	loops = m.loops
	m.renewals = nil
	m.loops = nil
	return renewals, loops
}

// measureSteadyLoad measures active clusters without a fault.
func measureSteadyLoad(c *benchCluster, clusters int) measurements {
	return runActiveClusters(c, clusters, nil)
}

// measureActiveClusters is like measureSteadyLoad. With 1,000 clusters or more, it then stops three
// of every ten primaries, as in a site failure.
func measureActiveClusters(c *benchCluster, clusters int) measurements {
	if clusters < 1000 {
		return measureSteadyLoad(c, clusters)
	}
	return runActiveClusters(c, clusters, func(members []*fakepatroni.Member, failSite func()) measurements {
		return measurements{"site-decided s": c.measureSiteFailure(members, failSite)}
	})
}

// runActiveClusters runs clusters of two simulated Patroni members, and measures latency, CPU time
// and memory. The clusters start within 10 s, but no faster than 200 per second. It then calls
// fault, unless that is nil.
func runActiveClusters(
	c *benchCluster, clusters int, fault func(members []*fakepatroni.Member, failSite func()) measurements,
) measurements {
	ctx, cancel := context.WithCancel(c.t.Context())
	siteCtx, failSite := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	defer failSite()
	must.NoError(c.t, fakepatroni.ServeProbes(ctx, "", 8008))
	// The primaries at the failing site use their own probe port, which closes together with them.
	must.NoError(c.t, fakepatroni.ServeProbes(siteCtx, "", 8009))
	var observed latencies
	rampUp := max(loopWait, time.Duration(clusters)*5*time.Millisecond)
	var members []*fakepatroni.Member
	for i := range 2 * clusters {
		memberCtx := ctx
		clusterIndex := i / 2
		member := &fakepatroni.Member{
			Cluster:  fakepatroni.ClusterName(clusterIndex),
			Name:     "ab"[i%2:][:1],
			Primary:  i%2 == 0,
			Address:  fakepatroni.MemberAddress(clusterIndex, i%2),
			Port:     8008,
			Servers:  slices.Concat(c.servers[i%3:], c.servers[:i%3]),
			TTL:      ttl,
			LoopWait: loopWait,
		}
		if member.Primary && clusterIndex%10 < 3 {
			memberCtx = siteCtx
			member.Port = 8009
		} else if member.Primary {
			member.ObserveLatency = observed.add
		}
		members = append(members, member)
		workers.Go(func() {
			time.Sleep(rampUp * time.Duration(i) / time.Duration(2*clusters))
			member.Run(memberCtx)
		})
	}
	time.Sleep(rampUp)
	_, settled := c.measureCPU(func() {
		c.pollUntil("a leader in each cluster", startTimeout, func() bool {
			for pair := range slices.Chunk(members, 2) {
				if pair[0].PrimarySince.Load()+pair[1].PrimarySince.Load() == 0 || pair[1].CompletedLoops.Load() == 0 {
					return false
				}
			}
			return true
		})
	})
	// If some clusters have not started, the other measurements would be meaningless.
	if isLowerBound("settled s", settled) {
		return measurements{"settled s": settled}
	}
	time.Sleep(loopWait / 2)
	// Discard the samples from the start-up.
	observed.takeAll()
	cpuSeconds, seconds := c.measureCPU(func() { time.Sleep(2 * loopWait) })
	renewals, loops := observed.takeAll()
	results := measurements{
		"settled s":            settled,
		"turn-p50 ms":          lab.Percentile(loops, 50),
		"turn-p99 ms":          lab.Percentile(loops, 99),
		"renewal-p99 ms":       lab.Percentile(renewals, 99),
		"processor cores":      cpuSeconds / seconds,
		"memory-connected MiB": c.MaxMemoryMiB(c.t, "VmRSS"),
	}
	if fault != nil {
		maps.Copy(results, fault(members, failSite))
		renewals, _ = observed.takeAll()
		results["site-renewal-p99 ms"] = lab.Percentile(renewals, 99)
	}
	for _, member := range members {
		results["leases-lost "] += float64(member.LeasesLost.Load())
	}
	return results
}

var fenceDecisionPattern = regexp.MustCompile(`event=planned-fence-off \S+ cluster=(\S+)`)

// measureSiteFailure calls failSite, and returns how many seconds after the lease TTL the last
// affected cluster was handled. For Quorate, handled means that the witnesses have decided to power
// the primary off. For etcd, it means that the other member has become primary.
func (c *benchCluster) measureSiteFailure(members []*fakepatroni.Member, failSite func()) float64 {
	undecided := map[string]*fakepatroni.Member{}
	for pair := range slices.Chunk(members, 2) {
		// Only the primaries at the failing site have a different port than their replica.
		if pair[0].Port != pair[1].Port && pair[0].PrimarySince.Load() != 0 {
			undecided[pair[1].Cluster] = pair[1]
		}
	}
	failSite()
	time.Sleep(ttl)
	logOffset := 0
	_, took := c.measureCPU(func() {
		c.pollUntil("all decisions", decisionTimeout, func() bool {
			log, _ := os.ReadFile(c.Nodes[0].LogPath)
			for _, m := range fenceDecisionPattern.FindAllSubmatch(log[logOffset:], -1) {
				delete(undecided, string(m[1]))
			}
			// The next search overlaps this one, in case the last line was incomplete.
			logOffset = max(0, len(log)-1000)
			maps.DeleteFunc(undecided, func(_ string, m *fakepatroni.Member) bool { return m.PrimarySince.Load() != 0 })
			return len(undecided) == 0
		})
	})
	return took
}

// measureIdleClusters creates the keys and leases of the clusters, but runs no Patroni loops. It
// then changes the primary of up to 1,000 clusters, and measures CPU time, memory and, for Quorate,
// the delay until DNS returns the new primary.
func measureIdleClusters(c *benchCluster, clusters int) measurements {
	ctx := c.t.Context()
	must.NoError(c.t, fakepatroni.ServeProbes(ctx, "", 8008))
	cli := must.Get(clientv3.New(clientv3.Config{Endpoints: c.servers[:1]}))(c.t)
	defer cli.Close()
	leases := make([][2]clientv3.LeaseID, clusters)
	// In these helpers, i is the index of a cluster and j is the index of a member.
	key := func(i int, rest string) string { return "/service/" + fakepatroni.ClusterName(i) + "/" + rest }
	putMember := func(i, j int, role string) clientv3.Op {
		return clientv3.OpPut(key(i, "members/"+"ab"[j:][:1]),
			fakepatroni.MemberJSON(fakepatroni.MemberAddress(i, j), 8008, role, 1), clientv3.WithLease(leases[i][j]))
	}
	acquireLeaderKey := func(i, j int) clientv3.Op {
		return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key(i, "leader")), "=", 0)},
			[]clientv3.Op{clientv3.OpPut(key(i, "leader"), "ab"[j:][:1], clientv3.WithLease(leases[i][j]))}, nil)
	}
	runOps := func(ops ...clientv3.Op) error {
		for _, op := range ops {
			if _, err := cli.Do(ctx, op); err != nil {
				return err
			}
		}
		return nil
	}
	var fill errgroup.Group
	fill.SetLimit(32)
	for i := range clusters {
		fill.Go(func() error {
			for j := range 2 {
				lease, err := cli.Grant(ctx, 3600)
				if err != nil {
					return err
				}
				leases[i][j] = lease.ID
			}
			putConfig := clientv3.OpPut(key(i, "config"), `{"ttl":3600,"loop_wait":1200}`)
			return runOps(putConfig, putMember(i, 0, "primary"), putMember(i, 1, "replica"), acquireLeaderKey(i, 0))
		})
	}
	must.NoError(c.t, fill.Wait())
	time.Sleep(3 * time.Second)
	// A single garbage collection or snapshot would dominate the CPU time of fewer changes.
	changes := min(clusters, 1000)
	c.t.Logf("changing the primary of %d clusters", changes)
	var dnsDelays []float64
	cpuSeconds, seconds := c.measureCPU(func() {
		for i := range changes {
			isFirstMemberPrimary := clientv3.Compare(clientv3.Value(key(i, "leader")), "=", "a")
			releaseLeaderKey := clientv3.OpTxn([]clientv3.Cmp{isFirstMemberPrimary},
				[]clientv3.Op{clientv3.OpDelete(key(i, "leader"))}, nil)
			must.NoError(c.t, runOps(putMember(i, 0, "replica"), releaseLeaderKey))
			began := time.Now()
			must.NoError(c.t, runOps(acquireLeaderKey(i, 1), putMember(i, 1, "primary")))
			for c.isQuorate && time.Since(began) < loopWait {
				query := new(dns.Msg).SetQuestion("primary."+fakepatroni.ClusterName(i)+"."+fakepatroni.Zone, dns.TypeA)
				reply, err := dns.Exchange(query, c.Nodes[1+i%2].Addr(5353))
				if err == nil && strings.Contains(fmt.Sprint(reply.Answer), fakepatroni.MemberAddress(i, 1)) {
					break
				}
				time.Sleep(2 * time.Millisecond)
			}
			dnsDelays = append(dnsDelays, 1000*time.Since(began).Seconds())
		}
	})
	results := measurements{
		"change-processor ms": 1000 * cpuSeconds / 3 / float64(changes),
		"memory MiB":          c.MaxMemoryMiB(c.t, "VmRSS"),
	}
	// This shows how much of the CPU time would also have been used without any change.
	idleCPUSeconds, _ := c.measureCPU(func() { time.Sleep(time.Duration(seconds * float64(time.Second))) })
	results["change-background ms"] = 1000 * idleCPUSeconds / 3 / float64(changes)
	if c.isQuorate {
		results["dns-p50 ms"] = lab.Percentile(dnsDelays, 50)
		results["dns-p99 ms"] = lab.Percentile(dnsDelays, 99)
	}
	return results
}

var growthEnabled = flag.Bool("growth", false, "run the benchmarks, which need a network namespace and all CPU cores")
