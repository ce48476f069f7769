//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// fakeMachine is a machine that gets its address by DHCP. It records the applied settings and the
// queued events in calls.
type fakeMachine struct {
	dir       string
	address   netip.Addr
	verifyErr error
	calls     []string
}

func (b *fakeMachine) currentNetwork() (*settings.Settings, netip.Addr) {
	active, _ := settings.Parse([]byte("{address: 10.0.2.12/24, gateway: 10.0.2.1}"))
	return active, b.address
}
func (b *fakeMachine) checkAddressesFree(context.Context, *settings.Settings) error { return nil }
func (b *fakeMachine) verifySettings(context.Context, *settings.Settings) error     { return b.verifyErr }

func (b *fakeMachine) applySettings(s *settings.Settings, address netip.Addr) {
	b.address = address
	b.calls = append(b.calls, fmt.Sprint(address, s.Gateway))
}

// startManager simulates a boot: it creates a settingsManager with the saved settings, and applies
// them.
func (b *fakeMachine) startManager() *settingsManager {
	c := &settingsManager{
		dir:        b.dir,
		machine:    b,
		queueEvent: func(n update.Event) error { b.calls = append(b.calls, n.Step); return nil },
	}
	raw, _ := os.ReadFile(filepath.Join(b.dir, settingsFile))
	if s, err := settings.Parse(raw); err == nil {
		c.saved = *s
	}
	c.applySavedSettings()
	return c
}

// TestSettingsAreKeptOrRolledBack changes the address of a witness, reboots its machine, and checks
// whether the change was kept or rolled back.
func TestSettingsAreKeptOrRolledBack(t *testing.T) {
	const old, moved = "10.0.2.12 []", "10.0.2.22 [10.0.2.1]"
	const undone = old + ", returned, " + old
	for name, c := range map[string]struct {
		confirm, cut time.Duration
		fault        error
		want         string
	}{
		"confirmed":   {20 * time.Second, time.Hour, nil, "kept, " + moved},
		"too early":   {5 * time.Second, time.Hour, nil, undone},
		"too late":    {2 * time.Minute, time.Hour, nil, undone},
		"not working": {20 * time.Second, time.Hour, errors.New("gateway"), undone},
		"power cut":   {5 * time.Second, time.Second, nil, old + ", returned"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &fakeMachine{dir: t.TempDir(), address: netip.MustParseAddr("10.0.2.12"), verifyErr: c.fault}
			ctx, cut := context.WithCancel(t.Context())
			changes, request := b.startManager(), hw.SettingsChange{
				Settings:       map[string]string{"address": "10.0.2.22/24"},
				ConfirmTimeout: 60,
			}
			trial := must.Get(changes.beginTrial(ctx, request))(t)
			if _, err := changes.beginTrial(ctx, request); err == nil {
				t.Error("two trials at a time")
			}
			time.Sleep(c.confirm)
			if _, err := changes.confirmTrial(ctx, "another"); err == nil {
				t.Error("a trial was confirmed with the ID of another trial, want an error")
			}
			must.Get(changes.confirmTrial(ctx, trial.ID))(t)
			time.Sleep(c.cut)
			cut()
			synctest.Wait()
			b.startManager()
			if got := strings.Join(b.calls, ", "); got != old+", "+moved+", "+c.want {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}

func TestReplaceAddress(t *testing.T) {
	const config = `peers: {w1: "%[1]s:7400", w2: "10.0.2.11:7400", w3: "110.0.2.1:7400"}` + "\n" +
		`http: {advertise: "https://%[1]s:8080"}`
	v4, v6 := netip.MustParseAddr("10.0.2.1"), netip.MustParseAddr("fd00::1")
	moved := replaceAddress(fmt.Appendf(nil, config, v4), v4, v6)
	if string(moved) != fmt.Sprintf(config, "[fd00::1]") ||
		string(replaceAddress(moved, v6, v4)) != fmt.Sprintf(config, v4) {
		t.Errorf("%s", moved)
	}
}

// TestChangedSeedIsImportedAgain checks that changed NoCloud data is imported again, and unchanged
// data is not. A machine whose token had expired used to ignore a new one.
func TestChangedSeedIsImportedAgain(t *testing.T) {
	dir := t.TempDir()
	for i, join := range []string{"late", "late", "new"} {
		if got, err := importSeed(&machineSettings{Settings: settings.Settings{Join: join}}, dir); err != nil ||
			(got == nil) != (i == 1) {
			t.Errorf("start %d: %v, %v", i+1, got, err)
		}
	}
}

// TestJoinTokenAdvancesClock checks that the issue time of a join token advances the earliest
// possible time, unless it is implausibly late.
func TestJoinTokenAdvancesClock(t *testing.T) {
	built := time.Unix(1_700_000_000, 0)
	for years, want := range map[int]int{-1: 0, 3: 3, 50: 0} {
		token := &pki.JoinToken{Servers: []string{"https://10.0.1.11:8080"}, Issued: built.AddDate(years, 0, 0)}
		if got := earliestPossibleTime(built, time.Time{}, token.String()); !got.Equal(built.AddDate(want, 0, 0)) {
			t.Errorf("a token %d years after the version: %s", years, got)
		}
	}
}

// TestGatewayInsteadOfDHCP checks that setting only a gateway keeps the address from DHCP.
func TestGatewayInsteadOfDHCP(t *testing.T) {
	given, _ := new(fakeMachine).currentNetwork()
	next, err := mergeWitnessSettings(&settings.Settings{}, given, map[string]string{"gateway": "10.0.2.2"})
	if err != nil || given.Diff(next) != "gateway 10.0.2.2 (was 10.0.2.1)" {
		t.Errorf("%+v, %v", next, err)
	}
}
