//go:build integration

package security

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// TestTenantsDoNotAffectFailover checks that bad tenants neither cause nor prevent a failover.
// Primaries that reconnect for each Patroni loop must keep their lease and stay powered on, and
// primaries that die must be replaced. With QUORATE_FULL=1, each attack is measured separately and
// compared with a run without an attack.
func TestTenantsDoNotAffectFailover(t *testing.T) {
	if !lab.IsFullRun() {
		// The attackers share the CPU cores with the witnesses, so their rates are reduced.
		runWithBadTenants(t, tenantScenario{pairs: 2, ttl: 15 * time.Second, attack: "all", rateFactor: 0.25})
		return
	}
	for _, attack := range tenantAttacks {
		t.Run(attack.name, func(t *testing.T) {
			var outage, longest, memory [2]float64
			for i, name := range []string{"none", attack.name} {
				t.Run(name, func(t *testing.T) {
					scenario := tenantScenario{pairs: 20, ttl: 6 * time.Second, attack: name}
					outage[i], longest[i], memory[i] = runWithBadTenants(t, scenario)
				})
			}
			publish := func(what, unit string, v [2]float64) {
				lab.BenchResult{
					Name:         "neighbour-" + attack.name + "-" + what,
					Unit:         unit,
					Ours:         v[1],
					Peer:         v[0],
					SampleCounts: [2]int{20, 20},
					Note:         "the peer is ourselves without it",
				}.Publish(t)
			}
			publish("outage-p50", "s", outage)
			publish("outage-max", "s", longest)
			publish("memory", "MiB", memory)
			if memory[1] > 1.5*memory[0] {
				t.Error("more than 1.5 times the memory")
			}
		})
	}
}

// tenantScenario describes the databases, the witnesses and the attack of one test.
type tenantScenario struct {
	// pairs is the number of database pairs whose primary reconnects for each Patroni loop. As many
	// other pairs keep their connections.
	pairs int
	// ttl is the lease TTL of the database members.
	ttl time.Duration
	// attack is a name from tenantAttacks, "all" or "none".
	attack string
	// rateFactor multiplies the request rates of the attack. The default is 1.
	rateFactor float64
	// cpuFactor limits the CPU time of each witness to this multiple of what the busiest witness
	// used before the attack. The value 0 means no limit.
	cpuFactor float64
}

// tenantRun is a running scenario.
type tenantRun struct {
	*accessFixture
	// pairs starts with the pairs whose primary keeps reconnecting.
	pairs           []*databasePair
	rejections      map[string]*atomic.Int64 // The key is the name of an attack.
	electionsBefore int
}

// databasePair is a simulated Patroni cluster of two members, of which the first starts as the
// primary.
type databasePair struct {
	members [2]*fakepatroni.Member
	kill    [2]context.CancelFunc
	// stopLoop stops the Patroni loop of a member, whose ports still respond to probes.
	stopLoop   [2]context.CancelFunc
	poweredOff [2]atomic.Bool
	// killAfterLoop makes the primary die at the end of its next Patroni loop.
	killAfterLoop atomic.Bool
	killedAt      atomic.Int64 // killedAt is in Unix nanoseconds.
}

// startScenario starts the witnesses, the databases and the attack, which run until the test ends.
func startScenario(t *testing.T, scenario tenantScenario) *tenantRun {
	r := newAccessFixture(t, false, "fencing: {allow_local: true}\n")
	ctx := t.Context()
	workers := new(sync.WaitGroup)
	t.Cleanup(workers.Wait)
	pairs := r.startPairs(ctx, workers, 2*scenario.pairs, scenario.ttl)
	for _, p := range pairs[:scenario.pairs] {
		p.members[0].ReconnectEachLoop.Store(true)
	}
	if scenario.cpuFactor > 0 {
		r.limitCPU(scenario.cpuFactor)
	}
	electionsBefore := r.CountInLogs(r.t, electedMessage)
	rejections := map[string]*atomic.Int64{}
	for _, attack := range tenantAttacks {
		if scenario.attack != attack.name && scenario.attack != "all" {
			continue
		}
		rejections[attack.name] = new(atomic.Int64)
		for _, server := range r.etcdAddrs {
			tenant := badTenant{
				ctx:          ctx,
				ip:           server[:len(server)-len(":2379")],
				prefix:       "/service/" + attack.name + "/",
				tenantTLS:    r.callerWithCert(attack.name).tls,
				anonymousTLS: r.newCaller().tls,
				rateFactor:   cmp.Or(scenario.rateFactor, 1),
				workers:      workers,
				rejections:   rejections[attack.name],
			}
			must.NoError(t, tenant.start(attack.do))
		}
	}
	return &tenantRun{accessFixture: r, pairs: pairs, rejections: rejections, electionsBefore: electionsBefore}
}

// runWithBadTenants runs a scenario in which the primaries that keep their connections die. It
// returns the median and the longest time from the death of a primary to its successor in seconds,
// and the peak memory of any witness in MiB.
func runWithBadTenants(t *testing.T, scenario tenantScenario) (median, longest, memory float64) {
	r := startScenario(t, scenario)
	n, pairs := scenario.pairs, r.pairs
	time.Sleep(5 * time.Second) // Give the attack time to use up its resources.
	for _, p := range pairs[n:] {
		p.killAfterLoop.Store(true)
	}
	var outages []float64
	for _, p := range pairs[n:] {
		lab.WaitFor(r.t, lab.DefaultTimeout, "a successor in "+p.members[1].Cluster, func() bool {
			return p.members[1].PrimarySince.Load() != 0
		})
		outages = append(outages, time.Duration(p.members[1].PrimarySince.Load()-p.killedAt.Load()).Seconds())
	}
	for name, count := range r.rejections {
		lab.WaitFor(r.t, lab.DefaultTimeout, name+" to meet a limit", func() bool { return count.Load() > 0 })
	}
	for i, p := range pairs {
		for j, m := range p.members {
			// In the first n pairs, member 0 stays primary. In the others, member 1 replaces it.
			dead := i >= n && j == 0
			wantPrimary := j == i/n
			isPrimary := m.PrimarySince.Load() != 0
			if p.poweredOff[j].Load() != dead || m.LeasesLost.Load() > 0 || isPrimary != wantPrimary {
				t.Errorf("%s: dead %t, powered off %t, leads %t, %d leases lost",
					m.Name, dead, p.poweredOff[j].Load(), m.PrimarySince.Load() != 0, m.LeasesLost.Load())
			}
		}
	}
	r.checkNoElection()

	slices.Sort(outages)
	return outages[n/2], outages[n-1], r.MaxMemoryMiB(t, "VmHWM")
}

const electedMessage = "this witness is now the Raft leader"

// checkNoElection fails the test if a Raft leader has been elected since the attack began.
func (r *tenantRun) checkNoElection() {
	if elections := r.CountInLogs(r.t, electedMessage) - r.electionsBefore; elections > 0 {
		r.t.Errorf("the witnesses elected a new Raft leader %d times", elections)
	}
}

// limitCPU measures the CPU use of the busiest witness, and limits each witness to a multiple of it.
// The limit is thus independent of the speed of the machine.
func (r *accessFixture) limitCPU(factor float64) {
	const (
		measurement = 5 * time.Second
		period      = 100 * time.Millisecond // Docker, Kubernetes and systemd use this period by default.
	)
	before := lab.Map(r.Nodes, func(n *lab.Node) float64 { return n.CPUSeconds(r.t) })
	time.Sleep(measurement)
	var cores float64
	for i, n := range r.Nodes {
		cores = max(cores, (n.CPUSeconds(r.t)-before[i])/measurement.Seconds())
	}
	r.t.Logf("the busiest witness used %.3f CPU cores, and each witness is limited to %.3f", cores, factor*cores)
	for _, n := range r.Nodes {
		group := lab.NewCgroup(r.t, "cpu")
		group.LimitCPU(r.t, time.Duration(factor*cores*float64(period)), period)
		group.Write(r.t, "cgroup.procs", n.PID)
	}
}

// startPairs configures and starts n database pairs with simulated BMCs, and waits until each has a
// primary. It also configures a cluster and a service account for each bad tenant.
func (r *accessFixture) startPairs(
	ctx context.Context, workers *sync.WaitGroup, n int, ttl time.Duration,
) (pairs []*databasePair) {
	var cfg witness.Config
	for i, attack := range tenantAttacks {
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      attack.name,
			Addresses: []string{fmt.Sprintf("127.89.0.%d", i+1)},
		})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name:    attack.name,
			Kind:    patroni.Name,
			Fencing: cluster.FencingNone,
			Members: []cluster.MemberSpec{{Name: "a", Host: attack.name}},
		})
	}
	memberCtxs := map[*fakepatroni.Member]context.Context{}
	for i := range n {
		p, spec := new(databasePair), cluster.ClusterSpec{
			Name:    fmt.Sprint("db", i),
			Kind:    patroni.Name,
			Fencing: cluster.FencingRequired,
		}
		for j := range 2 {
			member := &fakepatroni.Member{
				Cluster:  spec.Name,
				Name:     fmt.Sprint(spec.Name, "-", j),
				Address:  fmt.Sprintf("127.90.%d.%d", j, i+1),
				Port:     8008,
				Primary:  j == 0,
				Servers:  slices.Concat(r.etcdAddrs[(i+j)%3:], r.etcdAddrs[:(i+j)%3]),
				TLS:      r.callerWithCert(spec.Name).tls,
				TTL:      ttl,
				LoopWait: time.Second,
				// With a partner, the primary publishes its loop_wait. The witnesses would otherwise assume
				// 10 s, and their wait for the next renewal would hide a delay that an attack has caused.
				Partner: fmt.Sprint(spec.Name, "-", 1-j),
			}
			p.members[j] = member
			memberCtxs[member], p.kill[j] = context.WithCancel(ctx)
			bmc, err := simulated.New(simulated.Config{
				Systems: []simulated.System{{HostName: member.Name}},
				OnPowerOff: func(context.Context, string) error {
					p.poweredOff[j].Store(true)
					p.kill[j]()
					return nil
				},
			})
			must.NoError(r.t, err)
			workers.Go(func() { _ = bmc.Run(ctx) })
			cfg.Devices = append(cfg.Devices, host.Device{
				Name:   member.Name,
				Driver: "redfish",
				Settings: map[string]string{
					"url":         bmc.URL(),
					"user":        "admin",
					"password":    "password",
					"cert_sha256": bmc.Fingerprint(),
				},
			})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      member.Name,
				Addresses: []string{member.Address},
				Fence:     []host.FenceStep{{Level: 1, Device: member.Name}},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member.Name, Host: member.Name})
		}
		// Every primary dies at the same point of its loop. Otherwise that point would determine
		// the length of the outage.
		p.members[0].ObserveLatency = func(_, _ time.Duration) {
			if p.killAfterLoop.Load() {
				p.killedAt.Store(time.Now().UnixNano())
				p.kill[0]()
			}
		}
		pairs = append(pairs, p)
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	text, _ := json.Marshal(cfg)
	// The witnesses accept the BMC passwords only once they have a key to encrypt them.
	r.eventually("the declaration", func() error {
		return r.admin.checkStatus(200, "PUT", "/v1/config", string(text), nil)
	})
	for _, c := range cfg.Clusters {
		r.admin.expectResponse(200, "", "PUT", "/v1/access/principals/"+c.Name,
			`{"kind":"service-account","reason":"test","roles":[{"role":"cluster:`+c.Name+`"}]}`)
	}
	for j := range 2 {
		for _, p := range pairs {
			member := p.members[j]
			must.NoError(r.t, fakepatroni.ServeProbes(memberCtxs[member], member.Address, member.Port))
			var loopCtx context.Context
			loopCtx, p.stopLoop[j] = context.WithCancel(memberCtxs[member])
			workers.Go(func() { member.Run(loopCtx) })
			time.Sleep(time.Second / time.Duration(n)) // Spread the loops of the members over time.
		}
		for _, p := range pairs {
			lab.WaitFor(r.t, lab.DefaultTimeout, p.members[j].Name, func() bool {
				return p.members[0].PrimarySince.Load() != 0 && p.members[j].CompletedLoops.Load() > 0
			})
		}
	}
	return pairs
}
