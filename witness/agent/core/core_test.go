package core_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

var (
	seed      = flag.Uint64("seed", 0, "the one schedule to play")
	schedules = flag.Uint64("schedules", 8, "how many to play")
)

// play begins with two stopped databases, and no agent.
func play(t *testing.T, seed uint64, story func(w *world, a, b *machine)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), Backend: memapi.NewThreeWitnesses(7400), now: time.Hour, acked: api.Position{}}
		cfg := witness.Config{Sites: []host.Site{{Name: "s"}}}
		spec := cluster.ClusterSpec{
			Name:      "db",
			Kind:      lease.Name,
			Fencing:   cluster.FencingSelf,
			LeaseSpec: cluster.LeaseSpec{TTL: entry.Duration(ttl), SelfFencing: string(api.SelfFencingSoftware)},
		}
		for i, name := range []string{"a", "b"} {
			m := &machine{name: name, address: fmt.Sprint("10.0.0.", i+1), role: driver.RoleStopped, rows: api.Position{"0": 0}}
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Site: "s", Addresses: []string{m.address}})
			w.machines[i], spec.Members = m, append(spec.Members, cluster.MemberSpec{Name: name, Host: name})
		}
		cfg.Clusters = []cluster.ClusterSpec{spec}
		w.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg})
		w.api = httpapi.New(httpapi.Options{Backend: w.Backend})
		story(w, w.machines[0], w.machines[1])
		time.Sleep(time.Second) // for the API's last batch of positions
	})
}

// pass lets time go by. Nobody writes but the holder, and a synchronous holder has all that was ever acknowledged.
func (w *world) pass(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += tick {
		time.Sleep(tick)
		synctest.Wait()
		w.Advance(tick)
		w.ExpireDue()
		w.RunLeaderUntilIdle(w.T, nil)
		for range 2 {
			for _, m := range w.machines {
				w.step(m)
			}
			for range 3 {
				due := w.later
				w.later = nil
				w.later = append(slices.DeleteFunc(due, func(arrives func() bool) bool { return arrives() }), w.later...)
			}
		}
		for _, m := range w.machines {
			if m.role == driver.RolePrimary {
				w.write(m, w.peer(m))
			}
		}
	}
}

func (w *world) write(m, peer *machine) {
	if c := w.cluster(); c.Primary != m.name && c.Epoch > 0 && m.epoch > 0 {
		w.Fatalf("%s: %s writes, and the holder of epoch %d is %q", w.now, m.name, c.Epoch, c.Primary)
	} else if w.sync && !m.rows.Covers(w.acked) {
		w.Fatalf("%s: %s writes with %s, and %s was acknowledged", w.now, m.name, m.rows, w.acked)
	}
	copies := w.copies(peer)
	if m.rows[fmt.Sprint(m.epoch)]++; copies {
		peer.rows = maps.Clone(m.rows)
	}
	if copies || !m.waits {
		w.acked = maps.Clone(m.rows)
	}
}

func (w *world) wants(holder *machine, promotions int) {
	w.Helper()
	if c := w.cluster(); c.Primary != holder.name || holder.role != driver.RolePrimary || w.machines[0].promotions+w.machines[1].promotions != promotions {
		w.Fatalf("want %s after %d promotions; the holder is %q: %+v, %+v", holder.name, promotions, c.Primary, *w.machines[0], *w.machines[1])
	}
}

// whole starts a pair, and returns its holder first.
func (w *world) whole() (holder, replica *machine) {
	w.start(w.machines[0])
	w.start(w.machines[1])
	w.pass(ttl)
	if holder = w.machines[0]; holder.role != driver.RolePrimary {
		holder = w.machines[1]
	}
	w.wants(holder, 1)
	return holder, w.peer(holder)
}

func TestSchedules(t *testing.T) {
	promotions := 0
	memlog.RunSeeds(t, *seed, *schedules, func(seed uint64) {
		play(t, seed, func(w *world, a, b *machine) {
			w.sync, w.rough = seed%3 > 0, true
			for range 40 {
				m, until := w.machines[w.IntN(2)], w.now+time.Duration(w.Int64N(int64(3*ttl)))
				switch w.IntN(12) {
				case 0:
					m.frozen = until
				case 1:
					m.cut = until
				case 2:
					m.core = nil
				case 3:
					m.role, m.hung = driver.RoleStopped, false
				case 4:
					m.hung = m.role != driver.RoleStopped && !m.hung
				case 5:
					w.apart = until
				case 6:
					m.unfit = map[string]string{"": "its disk is full"}[m.unfit]
				case 8:
					m.core, m.strike, m.role, m.hung, m.rebooted = nil, 0, driver.RoleStopped, false, true
				case 7:
					if m.core != nil {
						m.core.StartShutdown(w.now)
					}
				}
				w.pass(tick + time.Duration(w.Int64N(int64(ttl))))
				w.restart(2)
			}
			w.rough, a.hung, b.hung, a.unfit, b.unfit = false, false, false, "", ""
			for range 10 {
				w.pass(ttl)
				w.restart(1)
			}
			if !w.copies(a) && !w.copies(b) || w.sync && !a.waits && !b.waits {
				w.Fatalf("the pair does not become whole: %+v\n%+v\n%v", *a, *b, w.View().Health("db"))
			}
			promotions += a.promotions + b.promotions
		})
	})
	if t.Log(promotions, "promotions"); *seed == 0 && promotions < 3*int(*schedules) {
		t.Error("too few to show anything")
	}
}

// restart starts each agent that does not run, with a chance of one in n.
func (w *world) restart(n int) {
	for _, m := range w.machines {
		if m.core == nil && m.strike == 0 && w.IntN(n) == 0 {
			w.start(m)
		}
	}
}
