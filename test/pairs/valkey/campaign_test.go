//go:build integration

package valkey

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// TestCampaign runs the fault campaign with synchronous and with asynchronous replication.
func TestCampaign(t *testing.T) {
	parallelUnlessFullRun(t)
	pairs.RunCampaign(t,
		pairs.Variant{Name: "synchronous", Options: func() pairs.Options {
			return pairs.Options{
				Service: newAdministeredService("appendonly yes\nappendfsync always", true),
				Port:    port,
			}
		}},
		pairs.Variant{Name: "asynchronous", Options: func() pairs.Options {
			s := newAdministeredService("appendonly yes", false)
			return pairs.Options{
				Service:           s,
				Port:              port,
				CheckReportedLoss: func(l pairs.Loss) error { return s.checkReportedLoss(t, l) },
			}
		}})
}

// TestIsolatedPrimaryReportsLostWrites checks that an isolated primary reports exactly which writes
// were lost. Its host is not powered off, so the former primary has counted every write that it
// accepted.
func TestIsolatedPrimaryReportsLostWrites(t *testing.T) {
	t.Parallel()
	s := &service{settings: "appendonly yes"}
	p := pairs.Open(t, pairs.Options{
		Service:           s,
		Port:              port,
		TTL:               6 * time.Second,
		ClusterYAML:       "fencing: self, self_fencing: software",
		CheckReportedLoss: func(l pairs.Loss) error { return s.checkReportedLoss(t, l) },
	})
	holder, began := p.Heal(t), time.Now()
	p.Lab.Isolate(t, holder.Host)
	lab.Wait(t, lab.DefaultTimeout, "the failover", func(context.Context) error {
		return p.Client.CheckAckedSince(began, holder.Peer.Name)
	})
	loss := p.CheckInvariants(t)
	t.Logf("%d rows: %q", len(loss.Acked), loss.Reported)
	if len(loss.Acked) > 0 &&
		s.checkReportedLoss(t, pairs.Loss{Acked: loss.Acked[1:], Reported: loss.Reported}) == nil {
		t.Error("the check does not see a loss that is printed one row too large")
	}
}

// parallelUnlessFullRun lets the short campaigns of a sample run execute in parallel.
func parallelUnlessFullRun(t *testing.T) {
	if !pairs.IsFullRun() {
		t.Parallel()
	}
}
