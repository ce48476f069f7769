package lease_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

func onCeph(c *cluster.ClusterSpec) {
	c.DataOnCeph = "f1"
	c.AcceptedEvidence = append(c.AcceptedEvidence, host.EvidenceStorage)
}

// newCephConfig returns a configuration in which each host has a Ceph device after its BMC.
func newCephConfig(specs ...cluster.ClusterSpec) witness.Config {
	cfg := newConfig(specs...)
	for i := range cfg.Hosts {
		h := &cfg.Hosts[i]
		settings := map[string]string{"fsid": "f1", "addresses": fmt.Sprint("10.9.0.", i+1)}
		cfg.Devices = append(cfg.Devices, host.Device{Name: "ceph-" + h.Name, Driver: "ceph", Settings: settings})
		h.Fence = append(h.Fence, host.FenceStep{Level: 2, Device: "ceph-" + h.Name})
	}
	return cfg
}

// newStorageFencedPair returns the cluster db after its primary a was fenced from Ceph.
func newStorageFencedPair(t *testing.T) *testEnv {
	env := newDatabase(t, "ab", "", onCeph)
	env.MustApply(witness.Configure{Config: newCephConfig(leaseSpec("db", "ab", onCeph))})
	env.fencePrimaryFromCeph()
	return env
}

func (env *testEnv) fencePrimaryFromCeph() {
	env.expireSessions("db/a")
	env.runDecisions("")
	env.MustApply(cluster.ActionResult{
		Action: env.State().PendingPowerOff("a").ID, Executor: "w1",
		Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceStorage,
	})
}

func TestStorageFencedPrimaryKeepsCalling(t *testing.T) {
	env := newStorageFencedPair(t)
	env.advanceTime(2 * cluster.MaxWriteDelay)
	env.expectAcquire("db/a", primaryReport(10, "", 1), "its host is fenced")
	must.Equal(t, env.State().Host("a").IsOff(), false)
	must.Equal(t, fmt.Sprint(env.State().FencedAddresses()), "[10.0.0.1]")
	must.Equal(t, env.submitRequest(cluster.Request{Kind: cluster.RequestUnblock, Host: "a"}).Rule,
		cluster.RuleUnblockStopped)
	env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
}

func TestInvalidStorageConfigurations(t *testing.T) {
	for want, edit := range map[string]func(*witness.Config){
		"could still write":          func(c *witness.Config) { c.Clusters = append(c.Clusters, leaseSpec("x", "ab")) },
		"a fencing level of its own": func(c *witness.Config) { c.Hosts[0].Fence[0].Level = 2 },
		"must come last for host":    func(c *witness.Config) { c.Hosts[0].Fence[0].Level = 3 },
		"lists address 10.9.0.1":     func(c *witness.Config) { c.Hosts[1].Fence[1].Device = "ceph-a" },
		"lists address 10.0.0.3":     func(c *witness.Config) { c.Devices[2].Settings["addresses"] = "10.0.0.3" },
		"fence unblock a":            func(c *witness.Config) { c.Devices[1].Settings["addresses"] = "10.9.0.9" },
	} {
		cfg := newCephConfig(leaseSpec("db", "ab", onCeph))
		edit(&cfg)
		newStorageFencedPair(t).ExpectRejected(witness.Configure{Config: cfg}, want)
	}
}

func TestInvariantsDetectWrongStorageFences(t *testing.T) {
	countViolations := func(before *witness.State, h *host.HostState) int {
		after := before.Registry
		after.Inventory = new(*after.Inventory)
		host.Tx{State: after.Inventory}.SetHost(h)
		return len(cluster.CheckInvariants(&before.Registry, &after))
	}
	fenced := newStorageFencedPair(t).State()
	must.Equal(t, countViolations(fenced, fenced.Host("a")), 0)
	must.Equal(t, countViolations(fenced, &host.HostState{Name: "a"}), 1)
	must.Equal(t, countViolations(newDatabase(t, "ab", "").State(), fenced.Host("a")), 1)
}

// The log checks the invariants after each entry. In addition, a host that is recorded as blocklisted
// must never be promoted, and a confirmed storage fence must keep its host out of DNS.
func TestRandomStorageFencing(t *testing.T) {
	promotions := 0
	for seed := range uint64(30) {
		env := newStorageFencedPair(t)
		env.RestartAfterEachEntry = seed == 0
		rng := rand.New(rand.NewPCG(seed, 1))
		for range 200 {
			before := env.State()
			name := []string{"a", "b"}[rng.IntN(2)]
			env.applyRandomStorageEvent(rng, name)
			if c := env.State().Cluster("db"); c.Epoch != before.Cluster("db").Epoch {
				promotions++
				must.Equal(t, before.Host(c.PrimaryHost).IsBlocklisted(), false, fmt.Sprint("seed ", seed))
			}
			h := env.State().Host(name)
			must.Equal(t, h.Blocklist == host.BlocklistConfirmed && !h.Fenced, false, fmt.Sprint("seed ", seed))
		}
	}
	t.Logf("%d promotions", promotions)
	must.Equal(t, promotions > 30, true)
}

func (env *testEnv) applyRandomStorageEvent(rng *rand.Rand, name string) {
	s := env.State()
	c := s.Cluster("db")
	switch rng.IntN(9) {
	case 0:
		if m := c.MemberNamed(name); m != nil {
			env.Do(cluster.LeaseExpire{IDs: []int64{m.Lease}, Term: s.Term})
		}
		env.sessionNumbers["db/"+name]++
	case 1:
		kinds := []string{"fence-off", "fence-on", "reboot", "confirm-off", "fence-unblock", "fence-unblock"}
		kind := kinds[rng.IntN(len(kinds))]
		env.Do(cluster.RequestCmd{Request: cluster.Request{
			Kind: kind, Host: name, By: "anna", Reason: "a test", AllowStorage: kind == "fence-off" && rng.IntN(2) == 0,
		}})
	case 2:
		env.Do(host.Observe{Witness: "w1", Items: []host.Observation{{
			Host: name, Kind: host.SignalStorage, Down: rng.IntN(4) == 0, AfterFencedIndex: s.Host(name).BlocklistIndex,
		}}})
	case 3, 4:
		for _, action := range s.PendingActions() {
			env.Do(cluster.ActionResult{
				Action: action.ID, Executor: "w1",
				Outcome:      []cluster.Outcome{"confirmed", "confirmed", "unknown"}[rng.IntN(3)],
				EvidenceKind: []host.Evidence{host.EvidenceStorage, host.EvidenceObservedOff}[rng.IntN(2)],
			})
		}
		env.advanceTime(time.Duration(rng.IntN(20)) * time.Second)
	default:
		update := env.newUpdate("db/"+name, replicaReport(10, c.Epoch, c.Epoch))
		update.Acquire = true
		env.Do(update)
	}
	env.runDecisions("")
}

func TestOnlyAFenceOfVerifiedAddressesTestsTheDevice(t *testing.T) {
	isTested := func(address string, wereClientsSeen bool) bool {
		env := newDatabase(t, "ab", "", onCeph)
		cfg := newCephConfig(leaseSpec("db", "ab", onCeph))
		cfg.Devices[1].Settings["addresses"] = address
		env.MustApply(witness.Configure{Config: cfg})
		if wereClientsSeen {
			seen := host.Observation{Host: "a", Kind: host.SignalPower, Device: "ceph-a"}
			env.MustApply(host.Observe{Witness: "w1", Items: []host.Observation{seen}})
		}
		must.Equal(t, env.State().IsStorageFenceTested("a"), false)
		env.fencePrimaryFromCeph()
		s := env.State()
		must.Equal(t, s.IsLevelTested(s.HostSpec("a"), 2), false, "the level counts as a tested power-off")
		must.Equal(t, len(s.Host("a").PowerOffDurations), 0)
		return s.IsStorageFenceTested("a")
	}
	must.Equal(t, isTested("10.0.0.1", true), true)
	must.Equal(t, isTested("10.0.0.1", false), false)
	must.Equal(t, isTested("10.0.0.1, 10.9.0.1", true), false)
}
