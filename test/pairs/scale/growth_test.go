//go:build integration

package scale

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

const leasesPerPair = 100 // leasesPerPair is the number of leases on each pair of hosts.

// TestManyLeases measures the load on the witnesses from many lease clusters whose replication
// positions change all the time. It uses the default TTL, TLS, and the agent's own client. No
// session may end.
func TestManyLeases(t *testing.T) {
	leases, span := 2*leasesPerPair, 5*time.Second
	if lab.IsFullRun() {
		leases, span = 10_000, time.Minute
	}
	// The rate limit is raised because all requests come from one address.
	witnesses := lab.Open(t).InitWitnesses(t, lab.WitnessOptions{Config: "access: {rate_limit: 10000}"})
	config := leaseclient.Config{
		Witnesses: lab.Map(witnesses.Nodes, (*lab.Node).URL),
		Dial:      witnesses.Client.DialContext,
	}
	config.CA = witnesses.Admin.CA
	config.Cert = witnesses.Admin.Cert
	config.Key = witnesses.Admin.Key
	configureLeases(t, witnesses, leases)
	ctx, stop := context.WithCancel(t.Context())
	var members sync.WaitGroup
	defer members.Wait()
	defer stop()
	var c counters
	for pair := range leases / leasesPerPair {
		for _, member := range []string{"a", "b"} {
			config.Witnesses = slices.Concat(config.Witnesses[1:], config.Witnesses[:1])
			leases := must.Get(leaseclient.New(config))(t)
			for shard := range leasesPerPair {
				members.Go(func() { c.runMember(ctx, leases, fmt.Sprint("l", pair*leasesPerPair+shard), member) })
			}
		}
		lab.Wait(t, time.Minute, "all have their role", func(context.Context) error {
			return lab.ErrorUnless(c.settled.Load() == int64(2*leasesPerPair*(pair+1)), c.settled.Load())
		})
	}
	cpuSeconds := func() (sum float64) {
		for _, n := range witnesses.Nodes {
			sum += n.CPUSeconds(t)
		}
		return sum
	}
	began := time.Now()
	before := cpuSeconds()
	calls := c.calls.Load()
	lab.Sleep(t, span)
	took := time.Since(began).Seconds()
	lab.BenchResult{
		Name: fmt.Sprint("leases-", leases), Unit: "cores", Ours: (cpuSeconds() - before) / took, Peer: 1,
		Note: fmt.Sprintf("three witnesses together against one core; %.0f renewals a second; %.0f MB",
			float64(c.calls.Load()-calls)/took, witnesses.MaxMemoryMiB(t, "VmRSS")),
	}.Publish(t)
	if n := c.ended.Load(); n > 0 {
		t.Errorf("%d sessions have ended", n)
	}
}

// configureLeases configures the lease clusters l0, l1 and so on, with one pair of hosts for every
// leasesPerPair clusters.
func configureLeases(t *testing.T, witnesses *lab.WitnessCluster, leases int) {
	var cfg witness.Config
	for i := range leases {
		spec := cluster.ClusterSpec{Name: fmt.Sprint("l", i), Kind: lease.Name, Fencing: cluster.FencingSelf}
		for side, member := range []string{"a", "b"} {
			name := fmt.Sprint(member, i/leasesPerPair)
			if i%leasesPerPair == 0 {
				cfg.Hosts = append(cfg.Hosts, host.Host{
					Name:      name,
					Addresses: []string{fmt.Sprintf("127.9.%d.%d", side, 1+i/leasesPerPair)},
				})
			}
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	witnesses.Apply(t, string(must.Get(json.Marshal(cfg))(t)))
}

// counters counts the calls of all simulated members, the members that have found their role, and
// the sessions that have ended.
type counters struct{ calls, settled, ended atomic.Int64 }

// runMember simulates the agent of one member of the named lease, without a service. It tries to
// acquire the lease, and then renews its session with an advancing position, at the interval that
// the witnesses ask for. It returns when ctx is canceled or its session has ended.
func (c *counters) runMember(ctx context.Context, leases *leaseclient.Client, name, member string) {
	call := api.ReleaseRequest{
		LeaseRequest: api.LeaseRequest{
			Member:  member,
			Session: rand.Text(),
			Report:  api.MemberReport{Ready: true, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 10},
		},
	}
	report := &call.Report
	verb := "acquire"
	markSettled := sync.OnceFunc(func() { c.settled.Add(1) })
	for position := uint64(0); ctx.Err() == nil; {
		sent := time.Now()
		report.Position = api.Position{"0-1": position}
		response, err := leases.Call(ctx, name, verb, call)
		c.calls.Add(1)
		if leaseclient.RefusalRule(err) == api.RuleLeaseEnded {
			c.ended.Add(1)
			markSettled()
			return
		}
		if err != nil {
			response.NextCallIn = 0.5
		} else {
			verb = "renew"
			report.Primary = response.HoldsLease
			if response.Action == api.LeaseActionAcquire {
				verb = "acquire"
			} else if response.Action != api.LeaseActionWait {
				report.Follows = response.Epoch
				if position == 0 {
					response.NextCallIn = 0
				}
				position += 100
				markSettled()
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(sent.Add(time.Duration(response.NextCallIn * float64(time.Second))))):
		}
	}
}
