//go:build integration

package provider

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// TestPowerDNS writes through the API of a real PowerDNS.
func TestPowerDNS(t *testing.T) {
	port, api := ports.Port(t), strconv.Itoa(ports.Port(t))
	lab.StartPowerDNS(t, port, fmt.Sprintf(`launch=lmdb
lmdb-filename=DIR/pdns.lmdb
api=yes
api-key=%s
webserver=yes
webserver-address=127.0.0.1
webserver-port=%s
`, secret, api), nil)
	p := mustOpen(t, "powerdns", map[string]string{"url": "http://127.0.0.1:" + api, "token": secret})
	pdns := p.(*powerDNS)
	lab.Wait(t, time.Minute, "PowerDNS", func(context.Context) error {
		return pdns.exchangeJSON(t.Context(), "POST", "/api/v1/servers/localhost/zones",
			map[string]any{"name": "corp.example.", "kind": "Native", "nameservers": []string{"ns.corp.example."}}, nil)
	})
	must.NoError(t, pdns.exchangeJSON(t.Context(), "PATCH", pdns.zonePath("corp.example"), powerDNSZone{[]powerDNSRRset{
		{
			Name:    "db.corp.example.",
			Type:    "A",
			TTL:     300,
			Change:  "REPLACE",
			Records: []powerDNSRecord{{Content: "203.0.113.1"}},
		},
		{
			Name:    "db.corp.example.",
			Type:    "MX",
			TTL:     300,
			Change:  "REPLACE",
			Records: []powerDNSRecord{{Content: "10 mail.corp.example."}},
		},
	}}, nil))
	runConformanceTest(t, p, false, newAddressLister(t, p))
	wrong := mustOpen(t, "powerdns", map[string]string{"url": "http://127.0.0.1:" + api, "token": "wrong"})
	_, err := wrong.GetRecords(t.Context(), "corp.example", "db")
	if err == nil || !strings.Contains(err.Error(), http.StatusText(http.StatusUnauthorized)) {
		t.Errorf("with a wrong key: %v", err)
	}
	if _, err := p.GetRecords(t.Context(), "other.example", "db"); err == nil ||
		!strings.Contains(err.Error(), "PowerDNS: ") {
		t.Errorf("a zone that is not there: %v", err)
	}
	// The DNS answers of the server must match the records in its API.
	dig := exec.Command("dig", "+short", "+time=5", "@127.0.0.1", "-p", strconv.Itoa(port), "db.corp.example", "A")
	out, err := dig.Output()
	if err != nil || !slices.Equal(strings.Fields(string(out)), newAddressLister(t, p)()) {
		t.Errorf("dig: %s %v", out, err)
	}
}

// TestKnot writes to a real Knot server with dynamic updates (RFC 2136).
func TestKnot(t *testing.T) {
	port := ports.Port(t)
	lab.StartKnot(t, port, fmt.Sprintf(`key:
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
`, secret), lab.Files{
		"zone": "corp.example. 60 SOA ns hostmaster 1 60 60 600 60\ncorp.example. 60 NS ns\nns 60 A 127.0.0.1\n" +
			"db 60 A 203.0.113.1\ndb 60 MX 10 mail\n",
	})
	p := mustOpen(t, "rfc2136", map[string]string{
		"server": fmt.Sprint("127.0.0.1:", port),
		"key":    "k",
		"secret": secret,
	})
	lab.Wait(t, time.Minute, "Knot", func(context.Context) error {
		_, err := p.GetRecords(t.Context(), "corp.example", "db")
		return err
	})
	runConformanceTest(t, p, true, newAddressLister(t, p))
}
