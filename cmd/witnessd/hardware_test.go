package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"quorate/hw"
	"quorate/test/ports"
	"quorate/witness/httpapi"
)

// lampBoard is a machine with nothing but a lamp.
func lampBoard(t *testing.T) (hw.Root, func(attribute string) string) {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "sys/class/leds/ACT")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"trigger": "none [mmc0] timer", "brightness": "0", "delay_on": "0", "delay_off": "0"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return hw.Root(root), func(attribute string) string {
		raw, err := os.ReadFile(filepath.Join(dir, attribute))
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
}

// TestHardware: the machine is told of by the API, the status and the other
// witnesses; the lamp shows who leads, and is given back.
func TestHardware(t *testing.T) {
	root, lamp := lampBoard(t)
	peer := ports.Addr(t)
	cfg := Config{
		Clear: []string{portPeer, portHTTP, portEtcd}, Node: "w1", Data: filepath.Join(t.TempDir(), "w1"),
		Peers: map[string]string{"w1": peer}, Peer: PeerConfig{Listen: peer}, HTTP: ListenConfig{Listen: "127.0.0.1:0"},
		Hardware: HardwareConfig{Watchdog: 15 * time.Second, LED: hw.AnyLED, root: root},
	}
	cfg.setDefaults()
	for _, want := range []hw.Ending{hw.EndOrderly, hw.EndKilled} {
		ctx, stop := context.WithCancel(t.Context())
		ready, done := make(chan *Services, 1), make(chan error, 1)
		go func() {
			done <- Run(ctx, Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Ready: func(s *Services) { ready <- s }})
		}()
		s := <-ready
		get := func(path string, body any) {
			t.Helper()
			res, err := http.Get("http://" + s.HTTP + path)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if err := json.NewDecoder(res.Body).Decode(body); err != nil {
				t.Fatal(err)
			}
		}
		c := &trio{T: t, ctx: ctx}
		c.eventually("the lamp shows a leader", func() error {
			if lamp("trigger") != "timer" || lamp("delay_on") != "1900" {
				return errors.New(lamp("trigger") + " " + lamp("delay_on"))
			}
			return nil
		})
		var told httpapi.HardwareBody
		get("/v1/hardware", &told)
		if told.Node != "w1" || told.LastEnd != want || told.Protected || len(told.Troubles) != 1 || !slices.Equal(told.LEDs, []string{"ACT"}) {
			t.Errorf("%+v", told)
		}
		s.Compare.Look(ctx)
		var status httpapi.StatusBody
		get("/v1/status", &status)
		if !strings.Contains(status.Machine, "unprotected") ||
			!slices.ContainsFunc(status.Attention, func(a httpapi.Attention) bool { return strings.Contains(a.Text, "w1: no watchdog protects it") }) {
			t.Errorf("%q %+v", status.Machine, status.Attention)
		}
		stop()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := lamp("trigger"); got != "mmc0" {
			t.Errorf("the lamp is left with %s", got)
		}
		if err := os.WriteFile(filepath.Join(string(root), "sys/class/leds/ACT/trigger"), []byte("none [mmc0] timer"), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.Data, "running"), nil, 0o600); err != nil { // as after a crash
			t.Fatal(err)
		}
	}
}

// TestTellsItsState: where another process has the lamp, the witness tells it what to
// show, and does not touch it.
func TestTellsItsState(t *testing.T) {
	root, lamp := lampBoard(t)
	signs, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer signs.Close()
	t.Setenv("NOTIFY_SOCKET", signs.LocalAddr().String())
	t.Setenv(hw.TellEnv, "1")
	m := openMachine(&Config{Data: t.TempDir(), Hardware: HardwareConfig{LED: hw.AnyLED, root: root}}, slog.New(slog.DiscardHandler))
	m.show(hw.Leading)
	m.show(hw.Leading)
	m.show(hw.NoQuorum)
	m.close(true)
	buf := make([]byte, 100)
	for _, want := range []hw.State{hw.Starting, hw.Leading, hw.NoQuorum} {
		n, err := signs.Read(buf)
		if got := string(buf[:n]); err != nil || got != hw.NotifyState+string(want) {
			t.Errorf("told %q, %v; want %s", got, err, want)
		}
	}
	if got := lamp("trigger"); !strings.Contains(got, "mmc0") {
		t.Errorf("the lamp was touched: %s", got)
	}
}

// TestOneLateAnswer: on a machine with much to do the first question came right into the
// first vote, and its lamp said for two seconds that the witness cannot do its part.
func TestOneLateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{log: slog.New(slog.DiscardHandler)}
		answers := []error{errors.New("late"), nil, errors.New("late"), errors.New("late"), nil}
		ask := func(context.Context) (err error) {
			err, answers = answers[0], answers[1:]
			return err
		}
		m.healthy.Store(&ask)
		ctx, stop := context.WithCancel(t.Context())
		go m.guard(ctx)
		time.Sleep(time.Second)
		for i, want := range []bool{false, false, false, true, false} {
			time.Sleep(shortestWatchdog / 3)
			if got := m.fails(); got != want {
				t.Errorf("answer %d: the lamp says failed: %t", i+1, got)
			}
		}
		stop()
		synctest.Wait()
	})
}

// TestOneAtATime: two who feed watchdogs never meet in the node, which would take the
// second question for a sign that the first one hangs.
func TestOneAtATime(t *testing.T) {
	open := make(chan struct{}, 1)
	ask := oneAtATime(func(context.Context) error {
		select {
		case open <- struct{}{}:
			defer func() { <-open }()
			time.Sleep(time.Millisecond)
			return nil
		default:
			return errors.New("the last question is still open")
		}
	})
	answers := make(chan error)
	for range 8 {
		go func() { answers <- ask(t.Context()) }()
	}
	for range 8 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
}
