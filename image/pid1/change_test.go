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

// bench is a machine that has its address by DHCP, and writes down what it is told.
type bench struct {
	dir     string
	address netip.Addr
	fault   error
	deeds   []string
}

func (b *bench) now() (*settings.Settings, netip.Addr) {
	given, _ := settings.Parse([]byte("{address: 10.0.2.12/24, gateway: 10.0.2.1}"))
	return given, b.address
}
func (b *bench) free(context.Context, *settings.Settings) error  { return nil }
func (b *bench) works(context.Context, *settings.Settings) error { return b.fault }
func (b *bench) use(s *settings.Settings, address netip.Addr) {
	b.address, b.deeds = address, append(b.deeds, fmt.Sprint(address, s.Gateway))
}

func (b *bench) start() *changes {
	c := &changes{dir: b.dir, machine: b, tell: func(n update.Event) error { b.deeds = append(b.deeds, n.Step); return nil }}
	raw, _ := os.ReadFile(filepath.Join(b.dir, settingsFile))
	if s, err := settings.Parse(raw); err == nil {
		c.kept = *s
	}
	c.start()
	return c
}

// TestTrialOfSettings moves a witness, and starts its machine again at the end.
func TestTrialOfSettings(t *testing.T) {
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
			b := &bench{dir: t.TempDir(), address: netip.MustParseAddr("10.0.2.12"), fault: c.fault}
			ctx, cut := context.WithCancel(t.Context())
			changes, order := b.start(), hw.SettingsChange{Named: map[string]string{"address": "10.0.2.22/24"}, Limit: 60}
			trial := must.Get(changes.begin(ctx, order))(t)
			if _, err := changes.begin(ctx, order); err == nil {
				t.Error("two trials at a time")
			}
			time.Sleep(c.confirm)
			if _, err := changes.confirm(ctx, "another"); err == nil {
				t.Error("confirmed by who has begun another one")
			}
			must.Get(changes.confirm(ctx, trial.ID))(t)
			time.Sleep(c.cut)
			cut()
			synctest.Wait()
			b.start()
			if got := strings.Join(b.deeds, ", "); got != old+", "+moved+", "+c.want {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}

func TestReaddress(t *testing.T) {
	const config = `peers: {w1: "%[1]s:7400", w2: "10.0.2.11:7400", w3: "110.0.2.1:7400"}` + "\n" + `http: {advertise: "https://%[1]s:8080"}`
	v4, v6 := netip.MustParseAddr("10.0.2.1"), netip.MustParseAddr("fd00::1")
	moved := readdress(fmt.Appendf(nil, config, v4), v4, v6)
	if string(moved) != fmt.Sprintf(config, "[fd00::1]") || string(readdress(moved, v6, v4)) != fmt.Sprintf(config, v4) {
		t.Errorf("%s", moved)
	}
}

// TestSecondSeed: a machine whose token had ended never looked at its NoCloud volume again.
func TestSecondSeed(t *testing.T) {
	dir := t.TempDir()
	for i, join := range []string{"late", "late", "new"} {
		if got, err := importSeed(&machineSettings{Settings: settings.Settings{Join: join}}, dir); err != nil || (got == nil) != (i == 1) {
			t.Errorf("start %d: %v, %v", i+1, got, err)
		}
	}
}

func TestClockByToken(t *testing.T) {
	built := time.Unix(1_700_000_000, 0)
	for years, want := range map[int]int{-1: 0, 3: 3, 50: 0} {
		token := &pki.JoinToken{Servers: []string{"https://10.0.1.11:8080"}, Issued: built.AddDate(years, 0, 0)}
		if got := floor(built, time.Time{}, token.String()); !got.Equal(built.AddDate(want, 0, 0)) {
			t.Errorf("a token %d years after the version: %s", years, got)
		}
	}
}

func TestGatewayInsteadOfDHCP(t *testing.T) {
	given, _ := new(bench).now()
	next, err := revise(&settings.Settings{}, given, map[string]string{"gateway": "10.0.2.2"})
	if err != nil || given.Diff(next) != "gateway 10.0.2.2 (was 10.0.2.1)" {
		t.Errorf("%+v, %v", next, err)
	}
}
