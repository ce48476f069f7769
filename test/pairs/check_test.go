package pairs

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// TestNonPrimaryWrites checks that a write is reported only if it lies entirely outside the time in
// which its member was the primary.
func TestNonPrimaryWrites(t *testing.T) {
	events := []*api.Event{
		{Kind: "promoted", Host: "h1", Time: time.UnixMilli(100)},
		{Kind: "data-lost", Host: "h1", Time: time.UnixMilli(150)},
		{Kind: "promoted", Host: "h2", Time: time.UnixMilli(200)},
	}
	for _, c := range []struct {
		member       string
		start, end   int64
		wantReported bool
	}{
		{"a", 10, 20, true},
		{"a", 90, 110, false},
		{"a", 190, 900, false},
		{"a", 210, 220, true},
		{"b", 160, 170, true},
		{"b", 190, 210, false},
		{"b", 800, 900, false},
	} {
		w := Write{Member: c.member, Start: time.UnixMilli(c.start), End: time.UnixMilli(c.end), Acked: true}
		if got := len(NonPrimaryWrites([]Write{w}, events)) > 0; got != c.wantReported {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
