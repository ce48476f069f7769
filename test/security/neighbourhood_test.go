//go:build integration

package security

import (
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

// Beside bad neighbours, primaries that have to reconnect for each turn keep their lease and their power, and those that
// die are followed. With QUORATE_FULL=1 every neighbour is measured by itself, in turns with none.
func TestNeighboursCostNoFailover(t *testing.T) {
	if !lab.IsFullRun() {
		neighbourhood(t, 2, 15*time.Second, "all")
		return
	}
	for _, bad := range badNeighbours {
		t.Run(bad.name, func(t *testing.T) {
			var outage, longest, memory [2]float64
			for i, name := range []string{"none", bad.name} {
				t.Run(name, func(t *testing.T) { outage[i], longest[i], memory[i] = neighbourhood(t, 20, 6*time.Second, name) })
			}
			publish := func(what, unit string, v [2]float64) {
				lab.BenchResult{Name: "neighbour-" + bad.name + "-" + what, Unit: unit, Ours: v[1], Peer: v[0], SampleCounts: [2]int{20, 20}, Note: "the peer is ourselves without it"}.Publish(t)
			}
			publish("outage-p50", "s", outage)
			publish("outage-max", "s", longest)
			if publish("memory", "MiB", memory); memory[1] > 1.5*memory[0] {
				t.Error("more than 1.5 times the memory")
			}
		})
	}
}

// pair is a database whose first member leads.
type pair struct {
	members [2]*fakepatroni.Member
	kill    [2]context.CancelFunc
	off     [2]atomic.Bool
	doomed  atomic.Bool
	died    atomic.Int64 // in Unix nanoseconds
}

// neighbourhood runs n pairs that reconnect and n that fail over. It returns the median and the longest time from a death
// to the successor in seconds, and the most memory that a witness ever had in MiB.
func neighbourhood(t *testing.T, n int, ttl time.Duration, neighbour string) (median, longest, memory float64) {
	r := newAccessRig(t, false, "fencing: {allow_local: true}\n")
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	pairs := r.pairs(ctx, &work, 2*n, ttl)
	stopped := map[string]*atomic.Int64{}
	for _, bad := range badNeighbours {
		if neighbour != bad.name && neighbour != "all" {
			continue
		}
		stopped[bad.name] = new(atomic.Int64)
		for _, server := range r.etcd {
			h := harm{
				ctx: ctx, ip: server[:len(server)-len(":2379")], prefix: "/service/" + bad.name + "/", own: r.certified(bad.name).tls, stranger: r.caller().tls,
				slow: 1, work: &work, stopped: stopped[bad.name],
			}
			if neighbour == "all" {
				h.slow = 4 // they share the processors with the witnesses
			}
			must.NoError(t, h.begin(bad.do))
		}
	}
	for _, p := range pairs[:n] {
		p.members[0].Reconnects.Store(true)
	}
	time.Sleep(5 * time.Second) // for the neighbour to take what it can
	for _, p := range pairs[n:] {
		p.doomed.Store(true)
	}
	var outages []float64
	for _, p := range pairs[n:] {
		lab.WaitFor(r.t, lab.DefaultTimeout, "a successor in "+p.members[1].Cluster, func() bool { return p.members[1].PrimarySince.Load() != 0 })
		outages = append(outages, time.Duration(p.members[1].PrimarySince.Load()-p.died.Load()).Seconds())
	}
	for name, count := range stopped {
		lab.WaitFor(r.t, lab.DefaultTimeout, name+" to meet a limit", func() bool { return count.Load() > 0 })
	}
	for i, p := range pairs {
		for j, m := range p.members {
			if dead := i >= n && j == 0; p.off[j].Load() != dead || m.LeasesLost.Load() > 0 || (m.PrimarySince.Load() != 0) != (j == i/n) {
				t.Errorf("%s: dead %t, powered off %t, leads %t, %d leases lost", m.Name, dead, p.off[j].Load(), m.PrimarySince.Load() != 0, m.LeasesLost.Load())
			}
		}
	}

	slices.Sort(outages)
	return outages[n/2], outages[n-1], r.MaxMemoryMiB(t, "VmHWM")
}

// pairs declares and starts databases with BMCs, and declares a cluster for each bad neighbour.
func (r *accessRig) pairs(ctx context.Context, work *sync.WaitGroup, n int, ttl time.Duration) (pairs []*pair) {
	var cfg witness.Config
	for i, bad := range badNeighbours {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: bad.name, Addresses: []string{fmt.Sprintf("127.89.0.%d", i+1)}})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{Name: bad.name, Kind: patroni.Name, Fencing: cluster.FencingNone, Members: []cluster.MemberSpec{{Name: "a", Host: bad.name}}})
	}
	lives := map[*fakepatroni.Member]context.Context{}
	for i := range n {
		p, spec := new(pair), cluster.ClusterSpec{Name: fmt.Sprint("db", i), Kind: patroni.Name, Fencing: cluster.FencingRequired}
		for j := range 2 {
			m := &fakepatroni.Member{
				Cluster: spec.Name, Name: fmt.Sprint(spec.Name, "-", j), Address: fmt.Sprintf("127.90.%d.%d", j, i+1), Port: 8008, Primary: j == 0,
				Servers: slices.Concat(r.etcd[(i+j)%3:], r.etcd[:(i+j)%3]), TLS: r.certified(spec.Name).tls, TTL: ttl, LoopWait: time.Second,
			}
			p.members[j] = m
			lives[m], p.kill[j] = context.WithCancel(ctx)
			bmc, err := simulated.New(simulated.Config{Systems: []simulated.System{{HostName: m.Name}}, OnPowerOff: func(context.Context, string) error {
				p.off[j].Store(true)
				p.kill[j]()
				return nil
			}})
			must.NoError(r.t, err)
			work.Go(func() { _ = bmc.Run(ctx) })
			cfg.Devices = append(cfg.Devices, host.Device{Name: m.Name, Driver: "redfish", Settings: map[string]string{"url": bmc.URL(), "user": "admin", "password": "password", "cert_sha256": bmc.Fingerprint()}})
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: m.Name, Addresses: []string{m.Address}, Fence: []host.FenceStep{{Level: 1, Device: m.Name}}})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: m.Name, Host: m.Name})
		}
		p.members[0].ObserveLatency = func(_, _ time.Duration) { // when in its turn a primary dies would else decide its outage
			if p.doomed.Load() {
				p.died.Store(time.Now().UnixNano())
				p.kill[0]()
			}
		}
		pairs, cfg.Clusters = append(pairs, p), append(cfg.Clusters, spec)
	}
	text, _ := json.Marshal(cfg)
	r.eventually("the declaration", func() error { // secrets are taken once the witnesses have a key for them
		return r.admin.answers(200, "PUT", "/v1/config", string(text), nil)
	})
	for _, c := range cfg.Clusters {
		r.admin.want(200, "", "PUT", "/v1/access/principals/"+c.Name, `{"kind":"service-account","reason":"test","roles":[{"role":"cluster:`+c.Name+`"}]}`)
	}
	for j := range 2 {
		for _, p := range pairs {
			m := p.members[j]
			must.NoError(r.t, fakepatroni.ServeProbes(lives[m], m.Address, m.Port))
			work.Go(func() { m.Run(lives[m]) })
			time.Sleep(time.Second / time.Duration(n)) // their turns are spread
		}
		for _, p := range pairs {
			lab.WaitFor(r.t, lab.DefaultTimeout, p.members[j].Name, func() bool { return p.members[0].PrimarySince.Load() != 0 && p.members[j].CompletedLoops.Load() > 0 })
		}
	}
	return pairs
}
