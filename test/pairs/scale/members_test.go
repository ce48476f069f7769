//go:build integration

package scale

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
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

// These are the default TTL of a lease cluster, and the limits that an agent derives from it.
const (
	leaseTTL = 10 * time.Second
	// callTimeout is how long an agent waits for a response.
	callTimeout = leaseTTL / 2
	// demoteAfter is how long a primary accepts writes after it has sent a successful renewal.
	demoteAfter = leaseTTL * 4 / 5
)

// memberNames are the names of the two members of each cluster.
var memberNames = []string{"a", "b"}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// layout describes the lease clusters l0, l1 and so on, which run on pairs of hosts.
type layout struct {
	pairs, leasesPerPair int
	// dialFrom returns the function with which the host at an address connects to the witnesses.
	dialFrom func(hostAddress string) dialFunc
	// firstWitness is the URL that all hosts call first. If it is empty, they use different witnesses.
	firstWitness string
}

func (l layout) leases() int { return l.pairs * l.leasesPerPair }

// hostAddress returns the address of the host on side 0 or 1 of a pair.
func hostAddress(pair, side int) string {
	return fmt.Sprintf("127.%d.%d.%d", 9+side, pair/250, 1+pair%250)
}

// config returns the configuration of the hosts and the clusters.
func (l layout) config() (cfg witness.Config) {
	for i := range l.leases() {
		pair := i / l.leasesPerPair
		spec := cluster.ClusterSpec{Name: fmt.Sprint("l", i), Kind: lease.Name, Fencing: cluster.FencingSelf}
		for side, member := range memberNames {
			name := fmt.Sprint(member, pair)
			if i%l.leasesPerPair == 0 {
				cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{hostAddress(pair, side)}})
			}
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	return cfg
}

// startWitnesses starts three witnesses with TLS. The rate limit is raised, because all simulated
// members use the same account.
func startWitnesses(t *testing.T) *lab.WitnessCluster {
	return lab.Open(t).InitWitnesses(t, lab.WitnessOptions{Config: "access: {rate_limit: 10000}"})
}

// startMembers configures the clusters, and simulates their members until the test ends. Each host
// has its own instance of the agent's client. The clusters start in steps, and the function returns
// when every member has its role.
func startMembers(t *testing.T, witnesses *lab.WitnessCluster, l layout) *counters {
	const leasesPerStep = 20
	witnesses.Apply(t, string(must.Get(json.Marshal(l.config()))(t)))
	config := leaseclient.Config{Witnesses: lab.Map(witnesses.Nodes, (*lab.Node).URL)}
	config.CA = witnesses.Admin.CA
	config.Cert = witnesses.Admin.Cert
	config.Key = witnesses.Admin.Key
	var members sync.WaitGroup
	t.Cleanup(members.Wait)
	c := new(counters)
	for pair := range l.pairs {
		for side, member := range memberNames {
			first := 1
			if l.firstWitness != "" {
				first = slices.Index(config.Witnesses, l.firstWitness)
			}
			config.Witnesses = slices.Concat(config.Witnesses[first:], config.Witnesses[:first])
			config.Dial = l.dialFrom(hostAddress(pair, side))
			leases := must.Get(leaseclient.New(config))(t)
			for shard := range l.leasesPerPair {
				name := fmt.Sprint("l", pair*l.leasesPerPair+shard)
				members.Go(func() { c.runMember(t.Context(), leases, name, member) })
			}
		}
		if started := l.leasesPerPair * (pair + 1); started%leasesPerStep == 0 || started == l.leases() {
			lab.Wait(t, time.Minute, "all have their role", func(context.Context) error {
				return lab.ErrorUnless(c.settled.Load() == int64(2*started), c.settled.Load())
			})
		}
	}
	return c
}

// counters counts what has happened to all simulated members.
type counters struct {
	calls   atomic.Int64
	settled atomic.Int64 // settled counts the members that have found their role.
	ended   atomic.Int64 // ended counts the sessions that the witnesses have ended.
	// lateRenewals counts the calls of primaries that ended too late, so that a real agent would have
	// demoted its service.
	lateRenewals atomic.Int64
}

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
	var renewedAt time.Time // renewedAt is when the last successful call was sent.
	for position := uint64(0); ctx.Err() == nil; {
		sent := time.Now()
		report.Position = api.Position{"0-1": position}
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		response, err := leases.Call(callCtx, name, verb, call)
		cancel()
		c.calls.Add(1)
		if report.Primary && time.Since(renewedAt) > demoteAfter {
			c.lateRenewals.Add(1)
		}
		if leaseclient.RefusalRule(err) == api.RuleLeaseEnded {
			c.ended.Add(1)
			markSettled()
			return
		}
		if err != nil {
			response.NextCallIn = 0.5
		} else {
			renewedAt = sent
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
