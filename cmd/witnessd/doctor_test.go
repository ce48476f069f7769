package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"quorate/test/ports"
	"quorate/witness/doctor"
)

func TestDoctorsChecksAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/doctor.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := doctor.Documentation(localChecks); !strings.Contains(string(page), want) {
		t.Errorf("docs/doctor.md lacks this table:\n%s", want)
	}
}

// askDoctor runs the command and returns the ids of what it found, but for the speed of
// this disk and the clock of this machine.
func askDoctor(t *testing.T, config string) string {
	t.Helper()
	var out bytes.Buffer
	c := command()
	c.SetOut(&out)
	c.SetArgs([]string{"doctor", "-o", "json", "--config", config})
	err := c.ExecuteContext(t.Context())
	var r doctor.Result
	if json.Unmarshal(out.Bytes(), &r) != nil || errors.Is(err, errUnwell) != (len(r.Problems) > 0) {
		t.Fatalf("%v: %s", err, out.Bytes())
	}
	var ids []string
	for _, p := range r.Problems {
		if p.ID != "clock" && p.ID != "data-write" && p.ID != "data-space" && p.ID != "hardware" {
			ids = append(ids, p.ID)
			t.Log(p)
		}
	}
	return strings.Join(ids, " ")
}

func TestDoctor(t *testing.T) {
	dir := t.TempDir()
	config, data := filepath.Join(dir, "witnessd.yaml"), filepath.Join(dir, "data")
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	write := func(http, other string) {
		t.Helper()
		text := "node: w1\ndata: data\npeers: {w1: " + ports.Addr(t) + ", w2: '" + other + "'}\npeer: {listen: '127.0.0.1:0'}\nhttp: {listen: '" + http + "'}\nclear: [peer, http]\n"
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(when, ids string) {
		t.Helper()
		if got := askDoctor(t, config); got != ids {
			t.Errorf("%s: %q, want %q", when, got, ids)
		}
	}
	want("no file", "config")
	write("127.0.0.1:0", peer.Addr().String())
	want("before the first start", "")
	write(peer.Addr().String(), ports.Addr(t))
	want("a port that is taken, a peer that is away", "ports peers")

	write("127.0.0.1:0", peer.Addr().String())
	cfg, err := LoadConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	runOnce(t, cfg)
	want("after a run", "")
	if err := os.Chmod(data, 0o755); err != nil {
		t.Fatal(err)
	}
	want("others may read the keys", "data-owner")
	if err := os.Chmod(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "raft", "stable.db"), []byte("no database"), 0o600); err != nil {
		t.Fatal(err)
	}
	want("a damaged log", "log")
}

// runOnce makes the data directory as the witness does.
func runOnce(t *testing.T, cfg *Config) {
	t.Helper()
	n, err := openNode(*cfg, new(strangers), slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// Who looks whether the witness runs is no stranger: plain text at a port with TLS would be a
// refused login in the log.
func TestDoctorAsksAsTheWitnessSpeaks(t *testing.T) {
	var strangers bytes.Buffer
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Quorate-Node", "w1") }))
	server.Config.ErrorLog = log.New(&strangers, "", 0)
	server.StartTLS()
	cfg := &Config{Node: "w1"}
	cfg.HTTP.Listen = server.Listener.Addr().String()
	ok := answersAs(t.Context(), cfg)
	server.Close() // waits for the connections, and so for what is logged of them
	if !ok || strangers.Len() > 0 {
		t.Errorf("it answers: %v; the witness logs %q", ok, &strangers)
	}
}
