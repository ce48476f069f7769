//go:build integration

package valkey

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

func TestCampaign(t *testing.T) {
	sample(t)
	pairs.RunCampaign(t,
		pairs.Variant{Name: "synchronous", Options: func() pairs.Options {
			return pairs.Options{Service: administer("appendonly yes\nappendfsync always", true), Port: port}
		}},
		pairs.Variant{Name: "asynchronous", Options: func() pairs.Options {
			s := administer("appendonly yes", false)
			return pairs.Options{Service: s, Port: port, CheckReportedLoss: func(l pairs.Loss) error { return s.exact(t, l) }}
		}})
}

// TestCutOffPrimaryTellsItsLoss has no power-off, so that the former primary has counted all that it took.
func TestCutOffPrimaryTellsItsLoss(t *testing.T) {
	t.Parallel()
	s := &service{settings: "appendonly yes"}
	p := pairs.Open(t, pairs.Options{
		Service: s, Port: port, TTL: 6 * time.Second, ClusterYAML: "fencing: self, self_fencing: software", CheckReportedLoss: func(l pairs.Loss) error { return s.exact(t, l) },
	})
	holder, began := p.Heal(t), time.Now()
	p.Lab.Isolate(t, holder.Host)
	lab.Wait(t, lab.DefaultTimeout, "the failover", func(context.Context) error { return p.Client.CheckAckedSince(began, holder.Peer.Name) })
	loss := p.CheckInvariants(t)
	t.Logf("%d rows: %q", len(loss.Acked), loss.Reported)
	if len(loss.Acked) > 0 && s.exact(t, pairs.Loss{Acked: loss.Acked[1:], Reported: loss.Reported}) == nil {
		t.Error("the check does not see a loss that is printed one row too large")
	}
}

// sample lets the small campaigns run side by side.
func sample(t *testing.T) {
	if !pairs.IsFullRun() {
		t.Parallel()
	}
}
