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

const shards = 100 // on each pair of hosts

// TestManyLeases has pairs whose positions move all the time, with the default ttl, TLS and the agent's own client.
func TestManyLeases(t *testing.T) {
	leases, span := 2*shards, 5*time.Second
	if lab.IsFullRun() {
		leases, span = 10_000, time.Minute
	}
	trio := lab.Open(t).InitWitnesses(t, lab.WitnessOptions{Config: "access: {rate_limit: 10000}"}) // all come from one address
	config := leaseclient.Config{Witnesses: lab.Map(trio.Nodes, (*lab.Node).URL), Dial: trio.Client.DialContext}
	config.CA, config.Cert, config.Key = trio.Admin.CA, trio.Admin.Cert, trio.Admin.Key
	declare(t, trio, leases)
	ctx, stop := context.WithCancel(t.Context())
	var members sync.WaitGroup
	defer members.Wait()
	defer stop()
	var c counts
	for pair := range leases / shards {
		for _, member := range []string{"a", "b"} {
			config.Witnesses = slices.Concat(config.Witnesses[1:], config.Witnesses[:1])
			leases := must.Get(leaseclient.New(config))(t)
			for shard := range shards {
				members.Go(func() { c.member(ctx, leases, fmt.Sprint("l", pair*shards+shard), member) })
			}
		}
		lab.Wait(t, time.Minute, "all have their role", func(context.Context) error {
			return lab.ErrorUnless(c.settled.Load() == int64(2*shards*(pair+1)), c.settled.Load())
		})
	}
	spent := func() (sum float64) {
		for _, n := range trio.Nodes {
			sum += n.CPUSeconds(t)
		}
		return sum
	}
	began, before, calls := time.Now(), spent(), c.calls.Load()
	lab.Sleep(t, span)
	took := time.Since(began).Seconds()
	lab.BenchResult{
		Name: fmt.Sprint("leases-", leases), Unit: "cores", Ours: (spent() - before) / took, Peer: 1,
		Note: fmt.Sprintf("three witnesses together against one core; %.0f renewals a second; %.0f MB", float64(c.calls.Load()-calls)/took, trio.MaxMemoryMiB(t, "VmRSS")),
	}.Publish(t)
	if n := c.ended.Load(); n > 0 {
		t.Errorf("%d sessions have ended", n)
	}
}

func declare(t *testing.T, trio *lab.WitnessCluster, leases int) {
	var cfg witness.Config
	for i := range leases {
		spec := cluster.ClusterSpec{Name: fmt.Sprint("l", i), Kind: lease.Name, Fencing: cluster.FencingSelf}
		for side, member := range []string{"a", "b"} {
			name := fmt.Sprint(member, i/shards)
			if i%shards == 0 {
				cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{fmt.Sprintf("127.9.%d.%d", side, 1+i/shards)}})
			}
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	trio.Apply(t, string(must.Get(json.Marshal(cfg))(t)))
}

type counts struct{ calls, settled, ended atomic.Int64 }

// member is an agent without a service.
func (c *counts) member(ctx context.Context, leases *leaseclient.Client, name, member string) {
	call := api.ReleaseRequest{LeaseRequest: api.LeaseRequest{Member: member, Session: rand.Text(), Report: api.MemberReport{Ready: true, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 10}}}
	r, verb, settled := &call.Report, "acquire", sync.OnceFunc(func() { c.settled.Add(1) })
	for n := uint64(0); ctx.Err() == nil; {
		sent := time.Now()
		r.Position = api.Position{"0-1": n}
		a, err := leases.Call(ctx, name, verb, call)
		if c.calls.Add(1); leaseclient.RefusalRule(err) == api.RuleLeaseEnded {
			c.ended.Add(1)
			settled()
			return
		} else if err != nil {
			a.NextCallIn = 0.5
		} else if verb, r.Primary = "renew", a.HoldsLease; a.Action == api.LeaseActionAcquire {
			verb = "acquire"
		} else if a.Action != api.LeaseActionWait {
			if r.Follows = a.Epoch; n == 0 {
				a.NextCallIn = 0
			}
			n += 100
			settled()
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(sent.Add(time.Duration(a.NextCallIn * float64(time.Second))))):
		}
	}
}
