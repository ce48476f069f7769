package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

func TestOwnKeys(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.Must(l.SetPrincipalCommand("anna", access.KindUser, "admin"), l.SetPrincipalCommand("bert", access.KindUser, "admin"))
	order := func(who, key, reason string) witness.Result {
		return l.Do(cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOn, Host: "n1", By: who, Principal: who, Reason: reason, IdempotencyKey: key, KeyPerPrincipal: key != ""}})
	}
	first := order("anna", "k", "x").ID
	if order("bert", "k", "x").ID == first || order("anna", "k", "y").Err == nil {
		t.Error("a key is that of one principal, for one order")
	}
	cancelled := order("bert", "cancelled", "x").ID
	l.Must(cluster.CancelRequest{Request: cancelled, By: "bert", Reason: "x"})
	for i := range cluster.MaxIdempotencyKeys - 1 { // the last one takes the place of the one that did nothing
		if res := order("bert", fmt.Sprint(i), "x"); res.Err != nil {
			t.Fatal(i, res.Err)
		}
		settle(l)
	}
	if err := order("bert", "one more", "x").Err; entry.ErrorCode(err) != entry.CodeExhausted || l.State().Request(cancelled) != nil {
		t.Errorf("with a full room: %v", err)
	}
	for range 501 {
		order("anna", "", "x")
		settle(l)
	}
	l.Advance(cluster.IdempotencyKeyTTL - time.Minute)
	if order("anna", "other", "x").Err != nil || order("anna", "k", "x").ID != first {
		t.Error("what others send, or orders without a key, have taken a key or its room")
	}
	l.Advance(2 * time.Minute)
	if order("bert", "one more", "x").Err != nil || l.State().Request(first) != nil {
		t.Error("keys outlive their day")
	}
}

// The wait for a second person is no part of the default limit, but of a timeout.
func TestDeadlineAndApproval(t *testing.T) {
	for then, want := range map[string]string{
		"age=0s\ndecide\nwait 14m\napprove\nwait 29s": cluster.StatusRunning,
		"age=0s\ndecide\nwait 1m\napprove\nwait 31s":  cluster.StatusRefused,
		"age=0s timeout=2m\ndecide\nwait 1m\napprove": cluster.StatusRunning,
		"age=0s timeout=2m\ndecide\nwait 2m":          cluster.StatusRefused,
		"age=0s\ndecide\nunled 16m\napprove":          cluster.StatusRefused,
		"age=0s\ndecide\ncancel":                      cluster.StatusRefused,
	} {
		sc := scenario.Play(t, "config pg=pg1@h1,pg2@h2 approval=two-person\nwait 1s\nrequest fence-off h2 "+then+"\ndecide")
		for _, r := range sc.State().Requests() {
			if r.Status != want {
				t.Errorf("%q: %s: %s", then, r.Status, r.Message)
			}
		}
	}
}
