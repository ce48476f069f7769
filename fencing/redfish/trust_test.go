package redfish_test

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/test/must"
)

func TestCertificateVerification(t *testing.T) {
	bmc := startBMC(t, simulated.Config{})
	cert := must.Get(bmc.Certificate())(t)
	spki := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	caFile := must.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), bmc.CertificatePEM())
	cases := map[string]struct {
		trust func(*redfish.Config)
		ok    bool
	}{
		"certificate pin": {func(c *redfish.Config) { c.CertSHA256 = bmc.Fingerprint() }, true},
		"key pin": {
			func(c *redfish.Config) { c.SPKISHA256 = base64.StdEncoding.EncodeToString(spki[:]) },
			true,
		},
		"CA file":               {func(c *redfish.Config) { c.CAFile = caFile }, true},
		"insecure":              {func(c *redfish.Config) { c.Insecure = true }, true},
		"nothing":               {func(*redfish.Config) {}, false},
		"wrong certificate pin": {func(c *redfish.Config) { c.CertSHA256 = strings.Repeat("ab", 32) }, false},
		"certificate as key":    {func(c *redfish.Config) { c.SPKISHA256 = bmc.Fingerprint() }, false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			cfg := deviceConfig(bmc)
			cfg.CertSHA256 = ""
			c.trust(&cfg)
			d := openDevice(t, cfg)
			if c.ok {
				fencetest.ExpectPowerState(t, d, fencing.PowerOn)
			} else if r, err := d.Read(t.Context()); !errors.Is(err, fencing.ErrPermanent) {
				t.Fatalf("%+v, %v; want a permanent error", r, err)
			}
			must.NoError(t, d.Close(t.Context()))
		})
	}
}

// TestCredentialsAreNotSentToOtherServers checks that neither a redirect nor a link makes the
// driver contact another server.
func TestCredentialsAreNotSentToOtherServers(t *testing.T) {
	var mu sync.Mutex
	var leaked []string
	otherServer := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		leaked = append(leaked, r.URL.Path+" "+r.Header.Get("Authorization")+r.Header.Get("X-Auth-Token"))
	}))
	defer otherServer.Close()
	host := strings.TrimPrefix(otherServer.URL, "https://")

	const systems = `{"Members":[{"@odata.id":"/redfish/v1/Systems/1"}]}`
	answers := map[string]map[string]string{
		"target elsewhere": {
			"/redfish/v1/Systems":   systems,
			"/redfish/v1/Systems/1": system(otherServer.URL + "/steal"),
		},
		"target as user":   {"/redfish/v1/Systems": systems, "/redfish/v1/Systems/1": system("@" + host + "/steal")},
		"target //":        {"/redfish/v1/Systems": systems, "/redfish/v1/Systems/1": system("//" + host + "/steal")},
		"member as user":   {"/redfish/v1/Systems": `{"Members":[{"@odata.id":"@` + host + `/steal"}]}`},
		"member elsewhere": {"/redfish/v1/Systems": `{"Members":[{"@odata.id":"` + otherServer.URL + `/steal"}]}`},
		"redirect":         {"/redfish/v1/Systems": "redirect:" + otherServer.URL + "/steal"},
	}
	for name, pages := range answers {
		t.Run(name, func(t *testing.T) {
			bmc := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				page, ok := pages[r.URL.Path]
				to, redirect := strings.CutPrefix(page, "redirect:")
				switch {
				case redirect:
					http.Redirect(w, r, to, http.StatusTemporaryRedirect)
				case r.URL.Path == "/redfish/v1/":
					_, _ = w.Write([]byte(`{"Systems":{"@odata.id":"/redfish/v1/Systems"}}`))
				case !ok:
					http.NotFound(w, r)
				default:
					_, _ = w.Write([]byte(page))
				}
			}))
			defer bmc.Close()
			d := openDevice(t, redfish.Config{
				URL:        bmc.URL,
				Username:   "admin",
				Password:   "p",
				TLSOptions: options.TLSOptions{Insecure: true},
			})
			_, readErr := d.Read(t.Context())
			offErr := d.Off(t.Context())
			if !errors.Is(offErr, fencing.ErrPermanent) {
				t.Errorf("read: %v; off: %v; want a permanent error", readErr, offErr)
			}
			_ = d.Close(context.Background())
		})
	}
	mu.Lock()
	defer mu.Unlock()
	if len(leaked) > 0 {
		t.Errorf("requests that reached another server: %q", leaked)
	}
}

// system returns the JSON of a running ComputerSystem whose reset action has the given target.
func system(target string) string {
	return `{"@odata.type":"#ComputerSystem.v1_0_0.ComputerSystem","PowerState":"On",` +
		`"Actions":{"#ComputerSystem.Reset":{"target":"` + target + `"}}}`
}
