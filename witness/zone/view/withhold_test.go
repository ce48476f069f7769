package view

import (
	"strings"
	"testing"

	"quorate/witness"
)

// A host that is proven off is named nowhere, also if no cluster with names and no pool has it.
func TestFencedHostOutsideOfTheZones(t *testing.T) {
	cfg := config("app A 10.0.9.1\napp A 10.0.9.2")
	cfg.Hosts = append(cfg.Hosts, witness.Host{Name: "app1", Addresses: []string{"10.0.9.1"}})
	cfg.Clusters = append(cfg.Clusters, witness.ClusterSpec{
		Name: "inner", Kind: witness.KindPatroni, Fencing: witness.FencingNone, Members: []witness.MemberSpec{{Name: "app1", Host: "app1"}},
	})
	s := witness.New()
	for _, c := range []witness.Command{
		witness.Bootstrap{ClusterID: 1, Level: witness.Level},
		witness.Configure{Config: cfg},
		witness.RequestCmd{Request: witness.Request{Kind: witness.RequestConfirmOff, Host: "app1", By: "anna", Reason: "test"}},
	} {
		var res witness.Result
		if s, res, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: c}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	s, _, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: witness.PlanCmd{Plan: *witness.Decide(witness.View{State: s})}})
	v, err := new(Builder).View(s)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := v.WriteZone(&text, "db.test"); err != nil {
		t.Fatal(err)
	}
	if !s.Host("app1").Fenced || strings.Contains(text.String(), "10.0.9.1") || !strings.Contains(text.String(), "10.0.9.2") {
		t.Errorf("app1 is off: %t, and the zone is\n%s", s.Host("app1").Fenced, &text)
	}
}
