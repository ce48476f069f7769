package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/hw"
	"quorate/hw/supervise"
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
		Hardware: supervise.Config{Watchdog: 15 * time.Second, LED: hw.AnyLED, Root: root},
	}
	cfg.setDefaults()
	for _, want := range []hw.Ending{hw.EndOrderly, hw.EndKilled} {
		ctx, stop := context.WithCancel(t.Context())
		ready, done := make(chan *parts, 1), make(chan error, 1)
		go func() {
			done <- Run(ctx, Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Ready: func(s *parts) { ready <- s }})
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
		s.drift.Look(ctx)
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
