package witness

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// configWithClusters returns a configuration with n Patroni clusters. Each has two hosts with their
// own fence devices.
func configWithClusters(n int) (cfg Config) {
	for i := range 2 * n {
		name := fmt.Sprint("h", i)
		cfg.Devices = append(cfg.Devices, host.Device{
			Name:     name,
			Driver:   "redfish",
			Settings: map[string]string{"url": "https://" + name, "password": fmt.Sprintf("%0200d", i)},
		})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Addresses: []string{fmt.Sprintf("fd00::%x", i)},
			Fence:     []host.FenceStep{{Level: 1, Device: name}},
		})
		if i%2 == 1 {
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    fmt.Sprint("c", i/2),
				Kind:    patroni.Name,
				Members: []cluster.MemberSpec{{Name: "a", Host: cfg.Hosts[i-1].Name}, {Name: "b", Host: name}},
			})
		}
	}
	return cfg
}

// applyEncoded encodes, decodes and applies each command, and returns the final state. It fails the
// test if a command is refused, or if its encoding is longer than limit bytes.
func applyEncoded(t testing.TB, s *State, limit int, cmds ...entry.Command) *State {
	t.Helper()
	for _, c := range cmds {
		raw, _ := EncodeCommand(c, entry.Stamp{})
		c, _, err := DecodeCommand(raw)
		if err != nil || len(raw) > limit {
			t.Fatalf("an entry of %d bytes: %v", len(raw), err)
		}
		var res Result
		if s, res, _ = s.Apply(entry.Entry{Index: s.Index + 1, Term: 1, Cmd: c}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	return s
}

// stateWithClusters returns a bootstrapped state with n configured clusters.
func stateWithClusters(t testing.TB, n int) *State {
	s := applyEncoded(t, New(), 100, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return applyEncoded(t, s, maxPartBytes, s.ConfigCommands(Configure{Config: configWithClusters(n)}, "first")...)
}

func TestConfigEntryContainsOnlyChangedServices(t *testing.T) {
	cfg := configWithClusters(1)
	for i := range 1000 {
		spec := service.Spec{Name: fmt.Sprint("s", i), DependsOn: []service.Component{"cluster:c0"}}
		cfg.Services = append(cfg.Services, spec)
	}
	s := stateWithClusters(t, 1)
	s = applyEncoded(t, s, maxPartBytes, s.ConfigCommands(Configure{Config: cfg}, "add")...)
	cfg.Services[700].Owner = "anna"
	s = applyEncoded(t, s, 500, s.ConfigCommands(Configure{Config: cfg}, "change")...)
	if len(s.Config.Services) != 1000 || s.Config.Service("s700").Owner != "anna" {
		t.Errorf("there are %d services, and s700 is %+v", len(s.Config.Services), s.Config.Service("s700"))
	}
}

func TestConfigEntryContainsOnlyChanges(t *testing.T) {
	s, cfg := stateWithClusters(t, 2000), configWithClusters(2000)
	cfg.Clusters[700].FastFailover = cluster.FastFailoverObserve
	cmds := s.ConfigCommands(Configure{Config: cfg}, "next")
	s = applyEncoded(t, s, 500, cmds[0])
	if s.Cluster("c700").Spec.FastFailover != cluster.FastFailoverObserve {
		t.Error("it is not changed")
	}
}

// TestConfigEditEqualsFullReplacement checks that an edit gives the same state as a full
// configuration when items are added, removed or reordered. Each part is applied twice and is
// followed by a restart from a snapshot.
func TestConfigEditEqualsFullReplacement(t *testing.T) {
	s, rng := stateWithClusters(t, 0), rand.New(rand.NewPCG(1, 1))
	for i, n := range []int{600, 20, 400, 400, 0, 3} {
		cfg, before := configWithClusters(n), s.ConfigVersion
		rng.Shuffle(n, func(a, b int) { cfg.Hosts[a], cfg.Hosts[b] = cfg.Hosts[b], cfg.Hosts[a] })
		cfg.Clusters = slices.DeleteFunc(cfg.Clusters, func(cluster.ClusterSpec) bool { return rng.IntN(9) == 0 })
		cmds := s.ConfigCommands(Configure{Config: cfg}, fmt.Sprint(i))
		for _, part := range cmds[:len(cmds)-1] {
			raw, _ := applyEncoded(t, s, maxPartBytes, part, part).Marshal()
			if s, _ = Unmarshal(raw); s.ConfigVersion != before {
				t.Fatal("a part took effect")
			}
		}
		whole := applyEncoded(t, s, 8<<20, Configure{Config: cfg})
		s = applyEncoded(t, s, maxPartBytes, cmds[len(cmds)-1])
		whole.changes.Applied = s.changes.Applied
		if whole.Hash() != s.Hash() {
			t.Fatalf("change %d ends in another state", i)
		}
	}
}

func TestAnEditThatDoesNotFitChangesNothing(t *testing.T) {
	s := stateWithClusters(t, 1)
	hosts := func(list ...Splice[host.Host]) ConfigPart {
		return ConfigPart{ID: "x", BaseVersion: s.ConfigVersion, Edit: ConfigEdit{Hosts: list}}
	}
	for _, p := range []ConfigPart{
		{ID: "x"},
		{BaseVersion: s.ConfigVersion},
		{ID: "x", BaseVersion: s.ConfigVersion, Number: 1},
		hosts(Splice[host.Host]{From: 3}),
		hosts(Splice[host.Host]{From: -1}),
		hosts(Splice[host.Host]{Keep: -1}),
		hosts(Splice[host.Host]{Keep: 2}, Splice[host.Host]{Keep: 2}),
	} {
		if next, res, _ := s.Apply(entry.Entry{Index: s.Index + 1, Cmd: Configure{LastPart: &p}}); res.Err == nil ||
			next.Config != s.Config {
			t.Errorf("%+v was accepted, want it rejected", p)
		}
	}
	s = applyEncoded(t, s, 200, hosts())
	afterTimeout := entry.Stamp{Time: entry.Time(2 * draftTimeout)}
	s, _, _ = s.Apply(entry.Entry{Index: s.Index + 1, Stamp: afterTimeout, Cmd: entry.Noop{}})
	if len(s.changes.Drafts) > 0 {
		t.Error("an unfinished draft was kept after its timeout")
	}
}

func TestStateConfigIsIndexed(t *testing.T) {
	s := stateWithClusters(t, 2)
	raw, _ := s.Marshal()
	again, _ := Unmarshal(raw)
	if s.Config.Indexed() != s.Config || again.Config.Indexed() != again.Config {
		t.Error("the configuration of a state has no index")
	}
	cfg := *s.Config
	cfg.Hosts = cfg.Hosts[1:]
	if cfg.Host("h0") != nil || cfg.Host("h3").Name != "h3" {
		t.Error("a changed copy uses the index of the original")
	}
}

func TestAccessControlScalesToThousandsOfPrincipals(t *testing.T) {
	declare := func(i int) entry.Command {
		return access.SetPrincipal{
			Principal: access.Principal{
				Name:   fmt.Sprint("p", i),
				Kind:   access.KindUser,
				Roles:  []access.Grant{{Role: access.RoleAdmin}},
				Logins: []string{fmt.Sprint("l", i)},
			},
		}
	}
	s := stateWithClusters(t, 1000)
	for i := range 2000 {
		s = applyEncoded(t, s, 500, declare(i))
	}
	if n := testing.AllocsPerRun(5, func() { s.Apply(entry.Entry{Index: s.Index + 1, Cmd: declare(2000)}) }); n > 300 {
		t.Errorf("adding a principal needs %v allocations, want at most 300", n)
	}
	s = applyEncoded(t, s, 500, access.CloseClusterAccess{Cluster: "c5"}, access.RemovePrincipal{Name: "p7"})
	if _, known := s.Lookup.Logins.Get("l7"); known || s.Lookup.AdminCount != 1999 {
		t.Error("a principal that was dropped is in the directory")
	}
	who, _ := s.AnonymousCaller()
	for name := range s.Clusters() {
		if got := s.Authorize(who, access.PermissionKeys, access.Target{Cluster: name}); got.Allowed != (name !=
			"c5") || len(fmt.Sprint(got)) > 300 {
			t.Fatalf("%s: %.400v", name, got)
		}
	}
}

func BenchmarkOneChangeOfTenThousand(b *testing.B) {
	s, cfg := stateWithClusters(b, 10000), configWithClusters(10001)
	cmds := s.ConfigCommands(Configure{Config: cfg}, "next")
	for b.Loop() {
		applyEncoded(b, s, maxPartBytes, cmds...)
	}
}
