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

// Pool is a test fixture for a pool, which is a DNS name that follows health checks. It has an
// in-memory log with the configuration of [PoolConfig], three witnesses, and a Raft leader that
// decides immediately.
type Pool struct {
	*memlog.Log
	// Alive lists the witnesses that are running.
	Alive []string
}

// PoolConfig returns a configuration with the pool web in the zone a.test. The targets a (on host
// h1) and b have priority 1, and c has priority 2. If edit is not nil, it can modify the pool.
func PoolConfig(edit func(*pool.PoolSpec)) witness.Config {
	p := pool.PoolSpec{Name: "web", Zone: "a.test", Check: pool.CheckSpec{Port: 80}, Targets: []pool.TargetSpec{
		{Name: "a", Host: "h1", Priority: 1},
		{Name: "b", Addresses: []string{"192.0.2.2"}, Priority: 1},
		{Name: "c", Addresses: []string{"192.0.2.3"}, Priority: 2},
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

// NewPool returns a fixture to which the result of PoolConfig(edit) has been applied.
func NewPool(t testing.TB, edit func(*pool.PoolSpec)) *Pool {
	p := &Pool{Log: memlog.NewBootstrapped(t), Alive: []string{"w1", "w2", "w3"}}
	p.MustApply(witness.Configure{Config: PoolConfig(edit)})
	return p
}

// WebPool returns the current state of the pool web.
func (p *Pool) WebPool() *pool.Pool { return p.State().Pool("web") }

// RunLeaderUntilIdle applies the Raft leader's pool decisions until there are no more. It ends the
// test if five rounds are not enough.
func (p *Pool) RunLeaderUntilIdle() {
	p.T.Helper()
	for range 5 {
		next := witness.DecidePools(witness.View{
			State:    p.State(),
			Presence: host.Presence{Now: p.Now(), Voters: []string{"w1", "w2", "w3"}, Alive: p.Alive},
		})
		if len(next) == 0 {
			return
		}
		for _, v := range next {
			p.MustApply(v)
		}
	}
	p.T.Fatal("the leader does not come to rest")
}

// Step applies one event, and then lets the Raft leader decide. The events have these forms:
//
//   - "w1 a down": witness w1, or "all" witnesses, report the check result of target a.
//   - "force a down 10m": an operator overrides the state of target a.
//   - "wait 30s": time advances.
//   - "w3 dies": witness w3 stops.
//   - "h1 off" or "h1 on": host h1 is marked as fenced, or as not fenced.
func (p *Pool) Step(event string) {
	p.T.Helper()
	fields := strings.Fields(event)
	switch {
	case fields[0] == "wait":
		d, err := time.ParseDuration(fields[1])
		if err != nil {
			p.T.Fatal(err)
		}
		p.Advance(d)
	case fields[0] == "force":
		override := pool.OverrideRequest{
			Pool:   "web",
			State:  fields[2],
			Target: strings.Trim(fields[1], "-"),
			By:     "anna",
			Reason: "test",
			Force:  true,
		}
		if len(fields) > 3 {
			override.Duration, _ = time.ParseDuration(fields[3])
		}
		// A refusal by a rule is ignored, because other tests cover the rules.
		if err := p.Do(override).Err; err != nil && err.Rule == "" {
			p.T.Fatal(err)
		}
	case fields[1] == "dies":
		p.Alive = slices.DeleteFunc(slices.Clone(p.Alive), func(w string) bool { return w == fields[0] })
	case fields[1] == "off", fields[1] == "on":
		h := *p.State().Host(fields[0])
		h.Fenced = fields[1] == "off"
		host.Tx{State: &p.State().Inventory}.SetHost(&h)
	default:
		from := []string{fields[0]}
		if fields[0] == "all" {
			from = []string{"w1", "w2", "w3"}
		}
		for _, w := range from {
			p.MustApply(host.Observe{
				Witness: w,
				Items: []host.Observation{
					{
						Kind:   host.SignalCheck,
						Pool:   "web",
						Target: fields[1],
						Down:   fields[2] == "down",
						Detail: "refused",
					},
				},
			})
		}
	}
	p.RunLeaderUntilIdle()
}
