package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/backup"
)

// serve runs a witness until stop is called.
func serve(t *testing.T, cfg *Config) (s *parts, stop func()) {
	t.Helper()
	return serveLogged(t, cfg, slog.New(slog.DiscardHandler))
}

func serveLogged(t *testing.T, cfg *Config, log *slog.Logger) (s *parts, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan *parts, 1), make(chan error, 1)
	go func() {
		done <- Run(ctx, Options{Config: *cfg, Log: log, Ready: func(s *parts) { ready <- s }})
	}()
	select {
	case s = <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	return s, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// command runs witnessd with arguments and input.
func run(t *testing.T, input string, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	c := command()
	c.SetArgs(args)
	c.SetIn(strings.NewReader(input))
	c.SetOut(&out)
	c.SetErr(&out)
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("did not happen: %s", what)
		}
	}
}

// TestRestoreAndRecover takes a backup of a witness with a sealed secret, begins a
// new one with it, and lets that go on alone after it has lost another.
func TestRestoreAndRecover(t *testing.T) {
	dir := t.TempDir()
	node := func(name, more string) (string, *Config) {
		path := filepath.Join(dir, name+".yaml")
		text := fmt.Sprintf("node: %s\ndata: %s\nclear: [peer, http, etcd]\npeer: {listen: \"127.0.0.1:0\", advertise: \"127.0.0.1:1\"}\nhttp: {listen: \"127.0.0.1:0\"}\ntiming: {heartbeat: 300ms}\n%s\n", name, name, more)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := LoadConfig(path)
		if err != nil {
			t.Fatal(err)
		}
		return path, cfg
	}
	private, public, err := backup.NewKey("test")
	if err != nil {
		t.Fatal(err)
	}
	key, file := filepath.Join(dir, "key"), filepath.Join(dir, "backup")
	if err := os.WriteFile(key, []byte(private), 0o600); err != nil {
		t.Fatal(err)
	}
	_, cfg := node("w1", "peers: {w1: \"127.0.0.1:1\"}")
	s, stop := serve(t, cfg)
	waitFor(t, "a leader with a data key", func() bool { return s.node.IsLeader() && s.node.State().KeyVersion() == 1 })
	declared := witness.Config{
		Backup:  witness.BackupSpec{Recipients: []string{public}},
		Devices: []witness.Device{{Name: "bmc", Driver: "manual", Settings: map[string]string{"password": "sesame"}}},
	}
	if _, err := s.node.Propose(t.Context(), witness.Configure{Config: declared}); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the secret is sealed", func() bool {
		return witness.Sealed(s.node.State().Config.Device("bmc").Settings["password"])
	})
	var copies []string
	waitFor(t, "the first copy on its own disk", func() bool {
		copies, _ = filepath.Glob(filepath.Join(cfg.Data, "backups", "*.backup"))
		if len(copies) > 0 {
			return true
		}
		raw, err := s.backups.Make() // the schedule looks once a minute
		if err == nil {
			err = os.WriteFile(file, raw, 0o600)
		}
		return err == nil
	})
	if len(copies) > 0 {
		file = copies[0]
	}
	stop()

	foreign := filepath.Join(dir, "keys.json")
	if err := os.WriteFile(foreign, []byte(`{"keys":[{"witness":"w1","id":"00","public":""}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	path, fresh := node("n1", "peers: {n1: \"127.0.0.1:1\"}")
	if _, err := run(t, "", "restore", "--config", path, "--backup", file, "--key", key, "--keys", foreign); err == nil || !strings.Contains(err.Error(), "made it up") {
		t.Errorf("a backup that no known witness signed: %v", err)
	}
	out, err := run(t, "", "restore", "--config", path, "--backup", file, "--key", key, "--by", "anna")
	if err != nil {
		t.Fatal(out, err)
	}
	if _, err := run(t, "", "restore", "--config", path, "--backup", file, "--key", key); err == nil {
		t.Error("restored over a witness")
	}
	s, stop = serve(t, fresh)
	waitFor(t, "the restored witness leads", s.node.IsLeader)
	settings, err := s.secrets.Reveal("bmc", s.node.State().Config.Device("bmc").Settings)
	if err != nil || settings["password"] != "sesame" || s.node.State().Life != 1 {
		t.Errorf("the secret of a device after a restore: %v", err)
	}
	stop()

	for input, want := range map[string]string{"": "nothing was typed", "other\n": "not called", "quorate\n": `"w9" is no other witness`} {
		if out, err := run(t, input, "recover", "--config", path, "--i-have-lost", "w9"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("input %q: %v\n%s", input, err, out)
		}
	}
}

// TestRestoreNeedsNoCertificates: a machine that lost everything has none; its authority comes with the backup.
func TestRestoreNeedsNoCertificates(t *testing.T) {
	path := filepath.Join(t.TempDir(), "witnessd.yaml")
	text := "node: w1\ndata: data\npeers: {w1: 127.0.0.1:7400}\npeer: {listen: 127.0.0.1:7400}\nqnetd: {listen: 127.0.0.1:5403}\nhttp: {listen: 127.0.0.1:8080}\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readConfig(path, &Config{restoring: true}); err != nil {
		t.Error(err)
	}
}
