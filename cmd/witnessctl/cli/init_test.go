package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"quorate/witness/member/pki"
)

// run runs a command line and returns what it printed.
func run(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = Run(t.Context(), args, strings.NewReader(""), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}

func TestInit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", filepath.Join(dir, "home"))
	t.Setenv("QUORATE_CONFIG", "")
	t.Setenv("QUORATE_SERVER", "")
	etc := filepath.Join(dir, "etc")
	args := []string{"init", "--name", "w1", "--address", "10.0.1.11", "--site", "north", "--dir", etc, "--ca-key-out", filepath.Join(dir, "ca.pem")}
	if code, out, errs := run(t, args...); code != 0 || !strings.Contains(out, "witnessctl member invite") {
		t.Fatalf("%d\n%s%s", code, out, errs)
	}
	id, err := pki.OpenIdentity(pki.NodeFiles(filepath.Join(etc, identityFolder)))
	if err != nil {
		t.Fatal(err)
	}
	if err := id.Now().CheckWitness("quorate", "w1", time.Now()); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"etc/identity/ca.key", "etc/identity/node.key", "etc/identity/gossip.key", "home/quorate/admin.key", "ca.pem"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v %v", name, info, err)
		}
	}
	// The client knows now whom to ask, and who it is.
	a := &app{servers: []string{defaultServer}}
	if err := a.identify(false); err != nil || len(a.tls.Certificates) != 1 || a.tls.RootCAs == nil || a.servers[0] != "https://10.0.1.11:8080" {
		t.Errorf("%v: %+v", err, a.servers)
	}
	// A second time changes nothing.
	before, _ := os.ReadFile(filepath.Join(etc, daemonFile))
	if code, _, errs := run(t, args...); code == 0 || !strings.Contains(errs, "witnessd.yaml is there already") || !strings.Contains(errs, "client.yaml is there already") {
		t.Errorf("again: %d %s", code, errs)
	}
	if after, _ := os.ReadFile(filepath.Join(etc, daemonFile)); !bytes.Equal(before, after) {
		t.Error("the configuration was written again")
	}
}

// After the loss of all witnesses the copy of the key makes new ones that old
// clients believe.
func TestInitWithTheOldAuthority(t *testing.T) {
	dir := t.TempDir()
	copied := filepath.Join(dir, "ca.pem")
	var first, second founded
	for i, made := range []*founded{&first, &second} {
		flag := []string{"--ca-key-out", "--ca-key"}[i]
		at := filepath.Join(dir, flag)
		code, out, errs := run(t, "init", "--name", "w1", "--address", "10.0.1.11", "--dir", at, "--client", filepath.Join(at, "client"), flag, copied, "-o", "json")
		if err := json.Unmarshal([]byte(out), made); code != 0 || err != nil {
			t.Fatalf("%d %v %s", code, err, errs)
		}
	}
	if first.Authority != second.Authority {
		t.Errorf("%s became %s", first.Authority, second.Authority)
	}
}

func TestInitFixedSet(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "out")
	code, out, errs := run(t, "init", "--witness", "w1=10.0.1.11=north", "--witness", "w2=10.0.2.11", "--witness", "w3=w3.example.org", "--dir", dir, "-o", "json")
	var made founded
	if err := json.Unmarshal([]byte(out), &made); code != 0 || err != nil || len(made.Witnesses) != 3 || len(made.Authority) != 64 {
		t.Fatalf("%d %s%s", code, out, errs)
	}
	raw, err := os.ReadFile(filepath.Join(dir, "w3", daemonFile))
	if err != nil || !strings.Contains(string(raw), `peers: {w1: "10.0.1.11:7400", w2: "10.0.2.11:7400", w3: "w3.example.org:7400"}`) {
		t.Errorf("%v\n%s", err, raw)
	}
	code, _, errs = run(t, "init", "--witness", "w1", "--witness", "a/b=10.0.0.1", "--witness", "c=10.0.0.1", "--name", "x", "--dir", dir+"2")
	for _, want := range []string{`"w1" is not NAME=ADDRESS`, `"a/b"`, "c=10.0.0.1", "--name"} {
		if code != ExitError || !strings.Contains(errs, want) {
			t.Errorf("%d: nothing about %s in\n%s", code, want, errs)
		}
	}
	if _, err := os.Stat(dir + "2"); err == nil {
		t.Error("a faulty command has written something")
	}
}
