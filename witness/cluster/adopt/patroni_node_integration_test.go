//go:build integration

package adopt

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"quorate/test/must"
)

// TestPatroniScriptFollowsNoLink: root writes into a folder that belongs to the user of
// the database, who must not choose by a link what is overwritten and given to them.
func TestPatroniScriptFollowsNoLink(t *testing.T) {
	_, rest, _ := strings.Cut(patroniScript, "def write(")
	body, _, found := strings.Cut(rest, "\n\n\n")
	dir := t.TempDir()
	victim, link := filepath.Join(dir, "victim"), filepath.Join(dir, "ca.pem.new")
	if err := os.WriteFile(victim, []byte("mine"), 0o600); err != nil || !found {
		t.Fatal(err, found)
	}
	must.NoError(t, os.Symlink(victim, link))
	code := "import os, shutil, sys\nowner, group = os.getuid(), None\ndef write(" + body + "\nwrite(sys.argv[1], 'new', 0o600)\n"
	if out, err := exec.CommandContext(t.Context(), "python3", "-c", code, filepath.Join(dir, "ca.pem")).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got, _ := os.ReadFile(victim); string(got) != "mine" {
		t.Errorf("the file behind the link is %q now", got)
	}
	if got, _ := os.ReadFile(filepath.Join(dir, "ca.pem")); string(got) != "new" {
		t.Errorf("the file has %q", got)
	}
}

// TestPatroniScriptSeesTheEnvironment: variables go before Patroni's file, so a store that
// they name would stay in use.
func TestPatroniScriptSeesTheEnvironment(t *testing.T) {
	_, rest, _ := strings.Cut(patroniScript, "def overriding(")
	body, _, found := strings.Cut(rest, "\n\n\n")
	file := filepath.Join(t.TempDir(), "patroni.env")
	if err := os.WriteFile(file, []byte("PATRONI_NAME=pg1\n# PATRONI_RAFT_SELF_ADDR=x\nexport PATRONI_ETCD3_HOSTS='10.0.0.1:2379'\n"), 0o600); err != nil || !found {
		t.Fatal(err, found)
	}
	for _, c := range []struct{ environment, files, want string }{
		{"", "", "[]"},
		{"LANG=C PATRONI_SCOPE=demo", "/nowhere/patroni.env (ignore_errors=yes)", "[]"},
		{"LANG=C PATRONI_CONSUL_HOST=c1", file + " (ignore_errors=no)", "['PATRONI_CONSUL_HOST in the unit', 'PATRONI_ETCD3_HOSTS in " + file + "']"},
	} {
		code := "import os, re, sys\ndef overriding(" + body + "\nprint(overriding(*sys.argv[1:]))\n"
		out, err := exec.CommandContext(t.Context(), "python3", "-c", code, c.environment, c.files).CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got != c.want {
			t.Errorf("%q, %q: %s, want %s (%v)", c.environment, c.files, got, c.want, err)
		}
	}
}
