package core_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// When a primary that was already running acquires the lease, the agent calls Promote, which turns
// synchronous replication off. The witnesses must not have been told "sync" before that.
func TestAnAdoptedPrimaryDoesNotReportSyncMode(t *testing.T) {
	c := core.New(0, core.Config{Lease: "db", Member: "a", NewSession: func() string { return "session-1" }})
	var last api.MemberReport
	for now := time.Second; now < 5*time.Second; now += 100 * time.Millisecond {
		s := c.Next(now)
		if s.Arm != nil {
			c.HandleArmResult(now, s.Arm, nil)
		}
		if s.Job != nil {
			c.HandleJobResult(now, core.JobResult{Status: driver.Status{Role: driver.RolePrimary, Sync: driver.InSync}})
		}
		if s.Call != nil {
			last = s.Call.Body.Report
			if !last.Primary && !last.MayBePrimary {
				t.Errorf("this report lets the replica get the first lease: %+v", last)
			}
			c.HandleResponse(now, api.LeaseResponse{TTL: 10, NextCallIn: 0.2, Action: api.LeaseActionAcquire})
		}
	}
	if !last.Primary || last.Mode != api.ModeAlone {
		t.Errorf("it reports %+v", last)
	}
}
