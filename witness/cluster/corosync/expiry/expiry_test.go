package expiry

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

func TestIdleWitnessesNoticeAnExpiredSBDReport(t *testing.T) {
	sc := scenario.Play(t, "corosync lab=n1,n2\nqconnect lab 1,2 1.9\nsbd h-n1\nsbd h-n2")
	var w Tracker
	now := time.Now()
	alertAfter := func(d time.Duration) bool {
		now = now.Add(d)
		sc.Advance(d)
		cmd := w.AlertCommand(sc.State(), now)
		if cmd != nil {
			sc.MustApply(cmd)
		}
		return cmd != nil
	}
	if alertAfter(0) || alertAfter(corosync.SBDReportLifetime/2) {
		t.Error("an entry was proposed while the reports were fresh")
	}
	alertAfter(corosync.SBDReportLifetime)
	if e, holds := sc.State().EvidenceOf(sc.State().Cluster("lab"), host.EvidenceSelfFenced); holds || !e.Lost {
		t.Errorf("after the reports have expired: %+v", e)
	}
	if alertAfter(time.Minute) || alertAfter(time.Hour) {
		t.Error("the expiry was proposed again")
	}
}
