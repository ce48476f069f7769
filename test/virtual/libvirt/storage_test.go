//go:build integration && vmclients

package libvirt

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/virtual/libvirtlab"
)

// TestBlockedStorage fences a guest whose last write waits in the kernel. No attempt may confirm the
// power-off, even after libvirt 9.0 has given up and reports the guest as shut off.
func TestBlockedStorage(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	l := lab.Open(t)
	e := &environment{client: l.AddHost(t, "client", 50)}
	e.Cluster = libvirtlab.Start(t, l, l.AddHost(t, "hv1", 41))
	hv := e.Hypervisors[0]
	guest := hv.StartBlockableGuest(t, "db1")
	settings := withSettings(e.TLSSettings(t, guest.UUID), "call_timeout", "4s")
	fence := func(unfinishedStop string) fencing.Result {
		t.Helper()
		host := e.openHost(t, settings)
		host.Histories = []fencing.History{{UnfinishedStop: unfinishedStop}}
		result := fencing.Off(t.Context(), host, fencing.Timing{})
		must.Equal(t, result.Outcome != fencing.Confirmed, true, result.Reason)
		must.Equal(t, result.Evidence.Devices[0].UnfinishedStop, hv.IP(), result.Reason)
		return result
	}

	guest.BlockStorage(t)
	lab.Sleep(t, 3*time.Second) // The guest starts its next write.
	fence("")
	// This attempt knows nothing of the first one, as if the first witness had failed.
	unfinishedStop := fence("").Evidence.Devices[0].UnfinishedStop

	lab.WaitText(t, 2*time.Minute, func(ctx context.Context) (string, error) {
		return hv.TryVirsh(ctx, "domstate", "--reason", guest.Name)
	}, "shut off (destroyed)")
	must.Contain(t, fence(unfinishedStop).Reason, "QEMU may still be running on "+hv.IP())

	before := guest.Counter(t)
	guest.UnblockStorage(t)
	lab.WaitFor(t, lab.DefaultTimeout, "the pending write", func() bool { return guest.Counter(t) != before })
}
