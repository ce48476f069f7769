package witness_test

import (
	"strings"
	"testing"

	"quorate/witness"
)

// TestKeysApart: the keys of one cluster must not lie within another's, or one
// leader key would belong to both and be guarded by neither.
func TestKeysApart(t *testing.T) {
	host := func(n, ip string) witness.Host {
		return witness.Host{Name: n, Addresses: []string{ip}, Fence: []witness.FenceStep{{Level: 1, Device: "bmc"}}}
	}
	outer := witness.ClusterSpec{Name: "a", Kind: witness.KindPatroni, Members: []witness.MemberSpec{{Name: "pg1", Host: "h1"}}}
	for namespace, want := range map[string]bool{"/service/a/": false, "/service/a/x": false, "/service/b": true, "/other": true, "/x//y": false} {
		inner := witness.ClusterSpec{Name: "b", Kind: witness.KindPatroni, Namespace: namespace, Scope: "b", Members: []witness.MemberSpec{{Name: "pg2", Host: "h2"}}}
		for _, clusters := range [][]witness.ClusterSpec{{outer, inner}, {inner, outer}} {
			cfg := witness.Config{Devices: []witness.Device{{Name: "bmc", Driver: "redfish"}}, Hosts: []witness.Host{host("h1", "10.0.0.1"), host("h2", "10.0.0.2")}, Clusters: clusters}
			faults := cfg.Validate(nil)
			if ok := len(faults) == 0; ok != want || !ok && !strings.Contains(faults[0].Path, "scope") {
				t.Errorf("namespace %s beside /service/a/: faults %v, want accepted=%v", namespace, faults, want)
			}
		}
	}
	slash := outer
	slash.Scope = "a/b"
	if faults := (&witness.Config{Clusters: []witness.ClusterSpec{slash}}).Validate(nil); !strings.Contains(faults[0].Msg, "without slashes") {
		t.Errorf("a scope with a slash: %v", faults)
	}
	// A group of Citus is a cluster of its own, and Patroni shows it as "shop/0".
	citus := outer
	citus.Scope = "shop/0"
	if faults := (&witness.Config{Clusters: []witness.ClusterSpec{citus}}).Validate(nil); !strings.Contains(faults[0].Msg, "`namespace: service/shop` and `scope: \"0\"`") {
		t.Errorf("a group of Citus: %v", faults)
	}
	citus.Namespace, citus.Scope = "service/shop", "0"
	if citus.Prefix() != "/service/shop/0/" {
		t.Errorf("a group of Citus has the keys %s", citus.Prefix())
	}
}

// TestAnswersAndParents: what cannot be answered, or asked, is a fault that says why.
func TestAnswersAndParents(t *testing.T) {
	cfg := witness.Config{
		Zones:    []witness.ZoneSpec{{Name: "a.test", NS: []witness.NameServer{{Name: "ns", Address: "10.0.0.1"}}, Parent: []string{"10.0.0.2", "[2001:db8::1]:53", "ns.test"}}},
		Clusters: []witness.ClusterSpec{{Name: "a", Kind: witness.KindPatroni, ReplicaAnswers: witness.AnswerPolicy{WhenEmpty: "last-good", WhenStale: "never"}}},
	}
	got := map[string]string{}
	for _, f := range cfg.Validate(nil) {
		got[f.Path] = f.Msg
	}
	for path, want := range map[string]string{
		"zones[0].parent[2]":                     `"ns.test" is neither`,
		"clusters[0].replica_answers.when_empty": "Use fixed, with the addresses",
		"clusters[0].replica_answers.when_stale": `"never" is not one of`,
	} {
		if !strings.Contains(got[path], want) {
			t.Errorf("%s: %q, want %q", path, got[path], want)
		}
	}
	if got["zones[0].parent[0]"]+got["zones[0].parent[1]"] != "" {
		t.Errorf("good addresses are refused: %v", got)
	}
}
