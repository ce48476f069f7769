package drbd

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestFencePeer(t *testing.T) {
	const never = time.Hour
	nobody := func(context.Context) (string, error) { return "", nil }
	other := func(context.Context) (string, error) { return "b", nil }
	silent := func(ctx context.Context) (string, error) { <-ctx.Done(); return "b", ctx.Err() }
	for name, c := range map[string]struct {
		mark string
		// The marker exists from the first time on, and the lease is held until the second.
		marked, held time.Duration
		ask          func(context.Context) (string, error)
		want         ExitCode
		after        time.Duration
	}{
		"the holder is alone already": {"7\n", 0, never, silent, ExitPeerOutdated, 0},
		"it waits for the witnesses":  {"7\n", 3 * time.Second, never, silent, ExitPeerOutdated, 3 * time.Second},
		"they cannot be asked": {
			"7\n", never, 8 * time.Second, silent, ExitRefused, 8*time.Second + queryTimeout,
		},
		"the mark outlives the lease":  {"7\n", 0, 0, nobody, ExitRefused, 0},
		"the mark is of another epoch": {"6\n", 0, never, nobody, ExitRefused, markerTimeout},
		"the other one writes":         {"7\n", never, time.Second, other, ExitPeerPrimary, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, h := time.Now(), Handler{Resource: "r0", MarkerDir: t.TempDir(), OtherAloneHolder: c.ask}
				write := func() { must.WriteFile(t, h.MarkerDir+"/r0.alone", c.mark) }
				if c.marked == 0 {
					write()
				} else {
					defer time.AfterFunc(c.marked-1, write).Stop()
				}
				h.HeldEpoch = func() (uint64, error) {
					if time.Since(began) >= c.held {
						return 7, errors.New("the lease has ended")
					}
					return 7, nil
				}
				if got, why := h.FencePeer(t.Context()); got != c.want || time.Since(began) != c.after {
					t.Errorf("%d after %s: %s", got, time.Since(began), why)
				}
			})
		})
	}
}

func TestUnfencePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := Handler{Resource: "r0", MarkerDir: t.TempDir(), HeldEpoch: func() (uint64, error) { return 7, nil }}
		must.WriteFile(t, h.MarkerDir+"/r0.alone", "7")
		must.NoError(t, errors.Join(h.UnfencePeer(), h.UnfencePeer()))
		if got, why := h.FencePeer(t.Context()); got != ExitRefused {
			t.Errorf("the next loss of the peer does not wait for the witnesses: %s", why)
		}
		h.Resource = ""
		if got, _ := h.FencePeer(t.Context()); got != ExitRefused || h.UnfencePeer() == nil {
			t.Error("a call without a resource was accepted, want it refused")
		}
	})
}
