package witness_test

import (
	"slices"
	"strings"
	"testing"

	"quorate/witness"
	"quorate/witness/kv"
)

// The same person must not agree to what they asked, however they come.
func TestSecondPersonIsAnother(t *testing.T) {
	for name, tc := range map[string]struct {
		asks, agrees       string
		asksFor, agreesFor string
		ok                 bool
	}{
		"oneself":                  {asks: "anna", agrees: "anna"},
		"by a program of theirs":   {asks: "bot", agrees: "anna"},
		"a program asks for them":  {asks: "chat", asksFor: "anna@laptop", agrees: "anna"},
		"by the identity provider": {asks: "anna", agrees: "oidc:Anna@example.org"},
		"by breaking the glass":    {asks: "anna", agrees: "break-glass", agreesFor: "anna"},
		"somebody else's glass":    {asks: "anna", agrees: "break-glass", agreesFor: "bob", ok: true},
		"somebody else":            {asks: "anna", agrees: "bob", ok: true},
		"bob for anna's program":   {asks: "bot", agrees: "bob", ok: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := land(t)
			w.must(set("anna", witness.Person, "admin"))
			w.must(set("bob", witness.Person, "approver"))
			bot := set("bot", witness.Program, "admin")
			bot.Principal.Owner = "anna"
			w.must(bot)
			w.must(set("chat", witness.Program, "admin"))
			hash := strings.Repeat("c", 64)
			w.must(witness.SetGlass{Codes: []witness.GlassCode{{ID: "g1", Hash: hash}}, By: "anna"})
			w.must(witness.UseGlass{ID: "g1", By: "x", Reason: "y", Token: witness.Token{ID: "s1", Hash: hash, Expires: 1, By: "x"}})
			w.must(witness.RequestCmd{Request: witness.Request{Kind: witness.RequestFenceOff, Host: "s1", By: "x", Reason: "y", Principal: tc.asks, For: tc.asksFor}})
			id := w.s.Index
			plan := witness.Decide(witness.View{State: w.s, Presence: witness.Presence{Now: w.s.Now, Voters: []string{"w1"}, Alive: []string{"w1"}}})
			if plan == nil || !plan.Await {
				t.Fatalf("the tier wants a second person, the plan is %+v", plan)
			}
			w.must(witness.PlanCmd{Plan: *plan})
			err := w.apply(witness.Approve{Request: id, By: "somebody", Principal: tc.agrees, For: tc.agreesFor, Reason: "looks right"})
			if (err == nil) != tc.ok || err != nil && err.Rule != "approval.two-person" {
				t.Errorf("agreed: %v, want %v", err, tc.ok)
			}
		})
	}
}

// Naming the holder as requester takes the second person away from a program
// alone: a person could always do that.
func TestRequesterIsNoWayAroundApproval(t *testing.T) {
	w := land(t)
	cfg := *w.s.Config
	cfg.Clusters = slices.Clone(cfg.Clusters)
	cfg.Clusters[0].Approval = witness.ApprovalTwoPerson
	w.must(witness.Configure{Config: cfg})
	w.must(set("anna", witness.Person, "fencer"))
	w.must(set("pacemaker", witness.Program, "fencer cluster=crm"))
	w.must(witness.LeaseGrant{ID: 1, TTL: 30})
	w.must(witness.Txn{Req: kv.TxnRequest{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("/service/crm/members/pg-n1"), Value: []byte(`{"role":"master"}`), Lease: 1}}}}})
	key := []byte("/service/crm/leader")
	w.must(witness.Txn{Req: kv.TxnRequest{
		Compare: []kv.Compare{{Key: key, Target: kv.CompareCreate, Result: kv.Equal}},
		Success: []kv.Op{{Put: &kv.PutRequest{Key: key, Value: []byte("pg-n1"), Lease: 1}}},
	}})
	for name, waits := range map[string]bool{"anna": true, "pacemaker": false} {
		v := witness.View{State: w.s, Presence: witness.Presence{Now: w.s.Now, Voters: []string{"w1"}, Alive: []string{"w1"}}}
		ver, err := witness.Preview(v, witness.Request{Kind: witness.RequestFenceOff, Host: "n2", By: name, Reason: "y", Principal: name, Requester: "n1"})
		if err != nil || ver.Plan == nil || ver.Plan.Refuse || ver.Plan.Await != waits {
			t.Errorf("%s: %v, %+v", name, err, ver.Plan)
		}
	}
}

// A mistyped approval of a corosync cluster meant none. Versions of before took
// it, so a log of theirs must be applied as they did.
func TestApprovalOfCorosyncClusters(t *testing.T) {
	cfg := witness.Config{
		Hosts:    []witness.Host{{Name: "n1", Addresses: []string{"10.0.0.1"}}},
		Clusters: []witness.ClusterSpec{{Name: "ha", Kind: witness.KindCorosync, Approval: "two-persons", Members: []witness.MemberSpec{{Name: "n1", Host: "n1", Node: 1}}}},
	}
	if faults := cfg.Validate(nil); len(faults) != 1 || faults[0].Path != "clusters[0].approval" {
		t.Errorf("%v", faults)
	}
	for level, ok := range map[int]bool{1: true, 2: false} {
		w := &world2{t: t, s: witness.New()}
		w.must(witness.Bootstrap{ClusterID: 1, Level: level})
		if err := w.apply(witness.Configure{Config: cfg}); (err == nil) != ok {
			t.Errorf("at level %d: %v", level, err)
		}
	}
}

// An order does not outlive the access of whoever gave it: nobody is left who could
// be the first of two.
func TestSecondPersonAfterTheFirstIsOut(t *testing.T) {
	for name, out := range map[string]func(w *world2){
		"dropped":       func(w *world2) { w.must(witness.DropPrincipal{Name: "eve", By: "root"}) },
		"without roles": func(w *world2) { w.must(base(w, set("eve", witness.Person))) },
		"disabled": func(w *world2) {
			eve := base(w, set("eve", witness.Person, "admin"))
			eve.Principal.Disabled = true
			w.must(eve)
		},
	} {
		w := land(t)
		w.must(set("eve", witness.Person, "admin"))
		w.must(witness.RequestCmd{Request: witness.Request{Kind: witness.RequestConfirmOff, Host: "s1", By: "eve", Reason: "y", Principal: "eve"}})
		id := w.s.Index
		if r := w.s.Request(id); r.Status != witness.StatusApproval {
			t.Fatalf("%+v", r)
		}
		out(w)
		err := w.apply(witness.Approve{Request: id, By: "root", Principal: "root", Reason: "looks right"})
		if err == nil || w.s.Request(id).Open() || w.s.Host("s1").Fenced {
			t.Errorf("%s: %v, %+v", name, err, w.s.Request(id))
		}
	}
}
