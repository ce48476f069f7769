package raft

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
)

// An order to power a host off that was answered without a majority is not carried out when
// the majority is back, at whatever moment around its loss it was given.
func TestForsakenOrderIsNotCarriedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, nil, "a", "b", "c")
		logged := 0
		for range 5 {
			old := l.leader()
			if _, err := old.Propose(t.Context(), witness.Configure{By: "anna", Config: witness.Config{Hosts: []witness.Host{{Name: "h1", Addresses: []string{"10.0.0.1"}}}}}); err != nil {
				t.Fatal(err)
			}
			var answers sync.WaitGroup
			cut := make(chan struct{})
			for i := range 20 { // some are sent before the cut, and their fate is open
				answers.Go(func() {
					time.Sleep(time.Duration(i) * 100 * time.Microsecond)
					if i == 10 {
						for _, name := range []string{"a", "b", "c"} {
							l.net.Isolate(name)
						}
						close(cut)
					}
					_, _ = old.Propose(t.Context(), witness.RequestCmd{Request: witness.Request{
						Kind: witness.RequestFenceOn, Host: "h1", By: "anna", Reason: "test", Timeout: 5 * time.Second,
					}})
				})
			}
			<-cut
			answers.Wait()
			time.Sleep(34 * time.Second)
			l.net.Heal()
			l.settle()
			s := l.leader().State()
			for id, r := range s.Requests() {
				if !r.Open() {
					continue
				}
				logged++
				if ver := witness.JudgeRequest(witness.View{State: s, Now: s.Now, Alive: []string{"a"}}, r); ver.Plan == nil || !ver.Plan.Refuse || ver.Decisive != "request.late" {
					t.Fatalf("request %d would be carried out after the outage: %+v", id, ver)
				}
				if _, err := l.leader().ProposeLocal(t.Context(), witness.PlanCmd{Plan: *witness.JudgeRequest(witness.View{State: s, Now: s.Now, Alive: []string{"a"}}, r).Plan}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if logged == 0 {
			t.Error("no order came into the log: this test shows nothing")
		}
	})
}
