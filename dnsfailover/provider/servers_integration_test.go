//go:build integration

package provider

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"quorate/test/must"
	"quorate/test/ports"
)

// serve starts a name server in a directory with these files, until the test ends.
func serve(t *testing.T, files map[string]string, program string, args ...string) {
	t.Helper()
	dir := t.TempDir()
	place := strings.NewReplacer("DIR", dir)
	for name, text := range files {
		must.Write(t, filepath.Join(dir, name), place.Replace(text))
	}
	for i := range args {
		args[i] = place.Replace(args[i])
	}
	out := must.Get(os.Create(filepath.Join(dir, "log")))(t)
	server := exec.Command(program, args...)
	server.Stdout, server.Stderr = out, out
	must.NoError(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if text, err := os.ReadFile(out.Name()); t.Failed() && err == nil {
			t.Logf("%s: %s", program, text)
		}
	})
}

func await(t *testing.T, what string, ready func() error) {
	t.Helper()
	var err error
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(20 * time.Millisecond) {
		if err = ready(); err == nil {
			return
		}
	}
	t.Fatalf("%s: %v", what, err)
}

// TestPowerDNS writes through the API of a real PowerDNS.
func TestPowerDNS(t *testing.T) {
	port, api := strconv.Itoa(ports.Port(t)), strconv.Itoa(ports.Port(t))
	serve(t, map[string]string{"pdns.conf": fmt.Sprintf(`launch=lmdb
lmdb-filename=DIR/pdns.lmdb
local-address=127.0.0.1
local-port=%s
api=yes
api-key=%s
webserver=yes
webserver-address=127.0.0.1
webserver-port=%s
socket-dir=DIR
guardian=no
write-pid=no
`, port, secret, api)}, "pdns_server", "--config-dir=DIR", "--daemon=no", "--disable-syslog=yes")
	p := mustOpen(t, "powerdns", map[string]string{"url": "http://127.0.0.1:" + api, "token": secret})
	pdns := p.(*powerDNS)
	await(t, "PowerDNS", func() error {
		return pdns.exchange(t.Context(), "POST", "/api/v1/servers/localhost/zones", map[string]any{"name": "corp.example.", "kind": "Native", "nameservers": []string{"ns.corp.example."}}, nil)
	})
	if err := pdns.exchange(t.Context(), "PATCH", pdns.path("corp.example"), powerZone{[]powerSet{
		{Name: "db.corp.example.", Type: "A", TTL: 300, Change: "REPLACE", Records: []powerRecord{{Content: "203.0.113.1"}}},
		{Name: "db.corp.example.", Type: "MX", TTL: 300, Change: "REPLACE", Records: []powerRecord{{Content: "10 mail.corp.example."}}},
	}}, nil); err != nil {
		t.Fatal(err)
	}
	conform(t, p, false, found(t, p))
	wrong := mustOpen(t, "powerdns", map[string]string{"url": "http://127.0.0.1:" + api, "token": "wrong"})
	if _, err := wrong.Find(t.Context(), "corp.example", "db"); err == nil || !strings.Contains(err.Error(), http.StatusText(http.StatusUnauthorized)) {
		t.Errorf("with a wrong key: %v", err)
	}
	if _, err := p.Find(t.Context(), "other.example", "db"); err == nil || !strings.Contains(err.Error(), "PowerDNS: ") {
		t.Errorf("a zone that is not there: %v", err)
	}
	// What its DNS side answers is what the API said.
	if out, err := exec.Command("dig", "+short", "+time=5", "@127.0.0.1", "-p", port, "db.corp.example", "A").Output(); err != nil || !slices.Equal(strings.Fields(string(out)), found(t, p)()) {
		t.Errorf("dig: %s %v", out, err)
	}
}

// TestKnot writes to a real Knot by RFC 2136.
func TestKnot(t *testing.T) {
	port := strconv.Itoa(ports.Port(t))
	serve(t, map[string]string{
		"zone": "corp.example. 60 SOA ns hostmaster 1 60 60 600 60\ncorp.example. 60 NS ns\nns 60 A 127.0.0.1\ndb 60 A 203.0.113.1\ndb 60 MX 10 mail\n",
		"knot.conf": fmt.Sprintf(`server:
    listen: 127.0.0.1@%s
    rundir: DIR
database:
    storage: DIR
key:
  - id: k
    algorithm: hmac-sha256
    secret: %s
acl:
  - id: u
    key: k
    action: update
zone:
  - domain: corp.example
    storage: DIR
    file: zone
    acl: u
    journal-content: all
    zonefile-load: difference-no-serial
`, port, secret),
	}, "knotd", "-c", "DIR/knot.conf", "-s", "DIR/control")
	p := mustOpen(t, "rfc2136", map[string]string{"server": "127.0.0.1:" + port, "key": "k", "secret": secret})
	await(t, "Knot", func() error { _, err := p.Find(t.Context(), "corp.example", "db"); return err })
	conform(t, p, true, found(t, p))
}
