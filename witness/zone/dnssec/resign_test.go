package dnssec

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// Without DNS changes, zones are signed again long before the signatures expire, but not more
// often.
func TestZonesAreResigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memlog.New()
		n.Must(t, configureZone("db.test.", ""))
		refresh := func() {
			(&KeyManager{HasFileKeys: true}).RefreshSignatures(t.Context(), n.View(), func(c entry.Command) {
				n.Must(t, c)
			})
		}
		serials := map[uint64]bool{}
		for range 60 * 24 { // This simulates sixty days in steps of one hour.
			time.Sleep(time.Hour)
			refresh()
			serials[n.State().DNSIndex] = true
			if age := time.Since(time.UnixMilli(n.State().DNSWall)); age > resignAfter+time.Hour {
				t.Fatalf("signatures are %s old", age)
			}
		}
		if len(serials) < 16 || len(serials) > 19 {
			t.Errorf("%d serials in sixty days", len(serials))
		}
		// The leader's clock was wrong when an answer changed.
		n.FreezeClocks(time.Now().Add(365 * 24 * time.Hour))
		n.Must(t, zone.RefreshDNS{})
		n.FreezeClocks(time.Now())
		if refresh(); time.UnixMilli(n.State().DNSWall).After(time.Now()) {
			t.Error("signatures of the next year stay until an answer changes")
		}
	})
}

// The signing time is the time of the last DNS change.
func TestSigningTimeSurvivesASnapshot(t *testing.T) {
	n, began := memlog.New(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	n.FreezeClocks(began)
	for _, cmd := range []entry.Command{zone.RefreshDNS{}, entry.Noop{}} {
		n.Must(t, cmd)
		if s := n.State(); s.DNSWall != began.UnixMilli() || s.DNSIndex != 1 {
			t.Errorf("after %T: wall %d, index %d", cmd, s.DNSWall, s.DNSIndex)
		}
		n.Advance(time.Hour)
	}
}
