package scenario

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

// Pool is a log with the pool of [PoolConfig], three witnesses, and a leader that decides at once.
type Pool struct {
	*memlog.Log
	Alive []string
}

// PoolConfig declares the pool web in the zone a.test: the targets a (on the host h1) and b, and c on a second level. edit may be nil.
func PoolConfig(edit func(*pool.PoolSpec)) witness.Config {
	p := pool.PoolSpec{Name: "web", Zone: "a.test", Check: pool.CheckSpec{Port: 80}, Targets: []pool.TargetSpec{
		{Name: "a", Host: "h1", Priority: 1}, {Name: "b", Addresses: []string{"192.0.2.2"}, Priority: 1}, {Name: "c", Addresses: []string{"192.0.2.3"}, Priority: 2},
	}}
	if edit != nil {
		edit(&p)
	}
	return witness.Config{
		Hosts: []host.Host{{Name: "h1", Addresses: []string{"192.0.2.1"}}},
		Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "192.0.2.53"}}}},
		Pools: []pool.PoolSpec{p},
	}
}

// NewPool declares it.
func NewPool(t testing.TB, edit func(*pool.PoolSpec)) *Pool {
	p := &Pool{Log: memlog.NewBootstrapped(t), Alive: []string{"w1", "w2", "w3"}}
	p.Must(witness.Configure{Config: PoolConfig(edit)})
	return p
}

// WebPool returns the pool as it is now.
func (p *Pool) WebPool() *pool.Pool { return p.State().Pool("web") }

// RunLeaderUntilIdle lets the leader decide until nothing is left to say.
func (p *Pool) RunLeaderUntilIdle() {
	p.T.Helper()
	for range 5 {
		next := witness.DecidePools(witness.View{State: p.State(), Presence: host.Presence{Now: p.Now(), Voters: []string{"w1", "w2", "w3"}, Alive: p.Alive}})
		if len(next) == 0 {
			return
		}
		for _, v := range next {
			p.Must(v)
		}
	}
	p.T.Fatal("the leader does not come to rest")
}

// Step lets one thing happen, and the leader decide: "w1 a down", "force a down 10m", "wait 30s", "w3 dies", "h1 off".
func (p *Pool) Step(what string) {
	p.T.Helper()
	f := strings.Fields(what)
	switch {
	case f[0] == "wait":
		d, err := time.ParseDuration(f[1])
		if err != nil {
			p.T.Fatal(err)
		}
		p.Advance(d)
	case f[0] == "force":
		o := pool.OverrideRequest{Pool: "web", State: f[2], Target: strings.Trim(f[1], "-"), By: "anna", Reason: "test", Force: true}
		if len(f) > 3 {
			o.Duration, _ = time.ParseDuration(f[3])
		}
		if err := p.Do(o).Err; err != nil && err.Rule == "" { // rules are tested elsewhere
			p.T.Fatal(err)
		}
	case f[1] == "dies":
		p.Alive = slices.DeleteFunc(slices.Clone(p.Alive), func(w string) bool { return w == f[0] })
	case f[1] == "off", f[1] == "on":
		h := *p.State().Host(f[0])
		h.Fenced = f[1] == "off"
		host.Tx{State: &p.State().Inventory}.SetHost(&h)
	default:
		from := []string{f[0]}
		if f[0] == "all" {
			from = []string{"w1", "w2", "w3"}
		}
		for _, w := range from {
			p.Must(host.Observe{Witness: w, Items: []host.Observation{{Kind: host.SignalCheck, Pool: "web", Target: f[1], Down: f[2] == "down", Detail: "refused"}}})
		}
	}
	p.RunLeaderUntilIdle()
}
