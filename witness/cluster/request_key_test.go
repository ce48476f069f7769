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

// An idempotency key that is scoped to a principal is kept for a day, whatever others send, and
// counts against that principal's quota.
func TestIdempotencyKeysArePerPrincipal(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("anna", access.KindUser, "admin"),
		l.SetPrincipalCommand("bert", access.KindUser, "admin"))
	submit := func(who, key, reason string) witness.Result {
		return l.Do(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:            cluster.RequestFenceOn,
				Host:            "n1",
				By:              who,
				Principal:       who,
				Reason:          reason,
				IdempotencyKey:  key,
				KeyPerPrincipal: key != "",
			},
		})
	}
	first := submit("anna", "k", "x").ID
	if submit("bert", "k", "x").ID == first || submit("anna", "k", "y").Err == nil {
		t.Error("an idempotency key must belong to one principal and one request")
	}
	cancelled := submit("bert", "cancelled", "x").ID
	l.MustApply(cluster.CancelRequest{Request: cancelled, By: "bert", Reason: "x"})
	// The last key replaces that of the canceled request, which had no effect.
	for i := range cluster.MaxIdempotencyKeys - 1 {
		if res := submit("bert", fmt.Sprint(i), "x"); res.Err != nil {
			t.Fatal(i, res.Err)
		}
		runUntilIdle(l)
	}
	if err := submit("bert", "one more", "x").Err; entry.ErrorCode(err) != entry.CodeExhausted ||
		l.State().Request(cancelled) != nil {
		t.Errorf("got %v with a full quota, want an exhausted error and the canceled request removed", err)
	}
	for range 501 {
		submit("anna", "", "x")
		runUntilIdle(l)
	}
	l.Advance(cluster.IdempotencyKeyTTL - time.Minute)
	if submit("anna", "other", "x").Err != nil || submit("anna", "k", "x").ID != first {
		t.Error("requests from other users or without a key displaced an idempotency key or used its quota")
	}
	l.Advance(2 * time.Minute)
	if submit("bert", "one more", "x").Err != nil || l.State().Request(first) != nil {
		t.Error("keys outlive their day")
	}
}

// The wait for approval counts against an explicit timeout, but not against the default one.
func TestDeadlineAndApproval(t *testing.T) {
	for then, want := range map[string]string{
		"age=0s\ndecide\nwait 14m\napprove\nwait 29s": cluster.StatusRunning,
		"age=0s\ndecide\nwait 1m\napprove\nwait 31s":  cluster.StatusRefused,
		"age=0s timeout=2m\ndecide\nwait 1m\napprove": cluster.StatusRunning,
		"age=0s timeout=2m\ndecide\nwait 2m":          cluster.StatusRefused,
		"age=0s\ndecide\nunled 16m\napprove":          cluster.StatusRefused,
		"age=0s\ndecide\ncancel":                      cluster.StatusRefused,
	} {
		sc := scenario.Play(t,
			"config pg=pg1@h1,pg2@h2 approval=two-person\nwait 1s\nrequest fence-off h2 "+then+"\ndecide")
		for _, r := range sc.State().Requests() {
			if r.Status != want {
				t.Errorf("%q: %s: %s", then, r.Status, r.Message)
			}
		}
	}
}
