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

// runScenario runs a scenario in virtual time. It begins with two stopped databases and no agent.
func runScenario(t *testing.T, seed uint64, scenario func(w *world, a, b *machine)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			T:       t,
			Rand:    rand.New(rand.NewPCG(seed, 1)),
			Backend: memapi.NewThreeWitnesses(7400),
			now:     time.Hour,
			acked:   api.Position{},
		}
		cfg := witness.Config{Sites: []host.Site{{Name: "s"}}}
		spec := cluster.ClusterSpec{
			Name:      "db",
			Kind:      lease.Name,
			Fencing:   cluster.FencingSelf,
			LeaseSpec: cluster.LeaseSpec{TTL: entry.Duration(ttl), SelfFencing: string(api.SelfFencingSoftware)},
		}
		for i, name := range []string{"a", "b"} {
			m := &machine{
				name:    name,
				address: fmt.Sprint("10.0.0.", i+1),
				role:    driver.RoleStopped,
				rows:    api.Position{"0": 0},
			}
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Site: "s", Addresses: []string{m.address}})
			w.machines[i] = m
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: name, Host: name})
		}
		cfg.Clusters = []cluster.ClusterSpec{spec}
		w.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg})
		w.api = httpapi.New(httpapi.Options{Backend: w.Backend})
		scenario(w, w.machines[0], w.machines[1])
		time.Sleep(time.Second) // Let the API write its last batch of positions.
	})
}

// passTime advances the world by d, one tick at a time. In each tick, it runs the witnesses and the
// agents, delivers the due events, and simulates a write on every primary.
func (w *world) passTime(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += tick {
		time.Sleep(tick)
		synctest.Wait()
		w.Advance(tick)
		w.ExpireDue()
		w.RunLeaderUntilIdle(w.T, nil)
		for range 2 {
			for _, m := range w.machines {
				w.stepMachine(m)
			}
			for range 3 {
				due := w.inFlight
				w.inFlight = nil
				w.inFlight = append(slices.DeleteFunc(due, func(arrives func() bool) bool { return arrives() }),
					w.inFlight...)
			}
		}
		for _, m := range w.machines {
			if m.role == driver.RolePrimary {
				w.simulateWrite(m, w.peerOf(m))
			}
		}
	}
}

// passTimeUntil advances the world until isDone returns true. It fails the test after ten TTLs.
func (w *world) passTimeUntil(isDone func() bool) {
	w.Helper()
	for deadline := w.now + 10*ttl; !isDone(); w.passTime(tick) {
		if w.now >= deadline {
			w.Fatal("the condition was not met within ten TTLs")
		}
	}
}

// simulateWrite adds a row on the primary m and replicates it if possible. It checks two
// invariants: only the lease holder writes, and a synchronous primary has every write that was ever
// acknowledged.
func (w *world) simulateWrite(m, peer *machine) {
	if c := w.currentCluster(); c.Primary != m.name && c.Epoch > 0 && m.epoch > 0 {
		w.Fatalf("%s: %s writes, and the holder of epoch %d is %q", w.now, m.name, c.Epoch, c.Primary)
	} else if w.sync && !m.rows.Covers(w.acked) {
		w.Fatalf("%s: %s writes with %s, and %s was acknowledged", w.now, m.name, m.rows, w.acked)
	}
	isReplicated := w.isReplicating(peer)
	m.rows[fmt.Sprint(m.epoch)]++
	if isReplicated {
		peer.rows = maps.Clone(m.rows)
	}
	if isReplicated || !m.waitsForReplica {
		w.acked = maps.Clone(m.rows)
	}
}

// requirePrimary fails the test unless holder has the lease and is the primary, after this total
// number of promotions.
func (w *world) requirePrimary(holder *machine, promotions int) {
	w.Helper()
	c := w.currentCluster()
	totalPromotions := w.machines[0].promotions + w.machines[1].promotions
	if c.Primary != holder.name || holder.role != driver.RolePrimary || totalPromotions != promotions {
		w.Fatalf("want %s after %d promotions; the holder is %q: %+v, %+v",
			holder.name, promotions, c.Primary, *w.machines[0], *w.machines[1])
	}
}

// startPair starts both agents, waits for the first promotion, and returns the primary and the
// replica.
func (w *world) startPair() (holder, replica *machine) {
	w.startAgent(w.machines[0])
	w.startAgent(w.machines[1])
	w.passTime(ttl)
	if holder = w.machines[0]; holder.role != driver.RolePrimary {
		holder = w.machines[1]
	}
	w.requirePrimary(holder, 1)
	return holder, w.peerOf(holder)
}

// TestSchedules injects random faults while simulateWrite checks the invariants. The pair must
// replicate again once the faults have ended.
func TestSchedules(t *testing.T) {
	promotions := 0
	memlog.RunSeeds(t, *seed, *schedules, func(seed uint64) {
		runScenario(t, seed, func(w *world, a, b *machine) {
			w.sync, w.injectFaults = seed%3 > 0, true
			for range 40 {
				m, until := w.machines[w.IntN(2)], w.now+time.Duration(w.Int64N(int64(3*ttl)))
				switch w.IntN(12) {
				case 0:
					m.frozenUntil = until
				case 1:
					m.cutOffUntil = until
				case 2:
					m.core = nil
				case 3:
					m.role, m.hung = driver.RoleStopped, false
				case 4:
					m.hung = m.role != driver.RoleStopped && !m.hung
				case 5:
					w.partitionedUntil = until
				case 6:
					if m.ineligibleReason == "" {
						m.ineligibleReason = "its disk is full"
					} else {
						m.ineligibleReason = ""
					}
				case 8:
					// The machine reboots.
					m.core = nil
					m.selfFenceAt = 0
					m.role = driver.RoleStopped
					m.hung = false
					m.rebooted = true
				case 7:
					if m.core != nil {
						m.core.StartShutdown(w.now)
					}
				}
				w.passTime(tick + time.Duration(w.Int64N(int64(ttl))))
				w.restartAgents(2)
			}
			w.injectFaults = false
			for _, m := range w.machines {
				m.hung = false
				m.ineligibleReason = ""
			}
			for range 10 {
				w.passTime(ttl)
				w.restartAgents(1)
			}
			isReplicating := w.isReplicating(a) || w.isReplicating(b)
			isSynchronous := a.waitsForReplica || b.waitsForReplica
			if !isReplicating || w.sync && !isSynchronous {
				w.Fatalf("the pair does not become whole: %+v\n%+v\n%v", *a, *b, w.View().Health("db"))
			}
			promotions += a.promotions + b.promotions
		})
	})
	if t.Log(promotions, "promotions"); *seed == 0 && promotions < 3*int(*schedules) {
		t.Error("too few to show anything")
	}
}

// restartAgents starts each agent that is not running and whose self-fencing is not armed, with a
// chance of one in n.
func (w *world) restartAgents(n int) {
	for _, m := range w.machines {
		if m.core == nil && m.selfFenceAt == 0 && w.IntN(n) == 0 {
			w.startAgent(m)
		}
	}
}
