package httpapi_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/manifest"
)

// The error about a missing file shows whether the witness tried to open it.
func TestOnlyAnAdminMakesValidateOpenAFile(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	fencer := &fence.Fencer{Drivers: drivers.All("w1", nil)}
	d.rebuildAPI(httpapi.Options{
		Authenticator: authenticator,
		ConfigChecks:  drivers.ManifestChecks(fencer.CheckSettings),
	})
	missing := filepath.Join(t.TempDir(), "missing.pem")
	for _, kind := range []string{"devices/redfish", "devices/redfish-outlet", "devices/relay", "endpoints/webhook"} {
		list, driver, _ := strings.Cut(kind, "/")
		config := fmt.Sprintf("%s: [{name: x, driver: %s, settings: {url: 'https://192.0.2.1', ca_file: %q}}]",
			list, driver, missing)
		for _, who := range readers {
			body := d.expectStatus(200, "POST", "/v1/config/validate?devices=true&receivers=true", config, "Who", who)
			if opened := strings.Contains(body, "no such file"); opened != (who == "admin") {
				t.Errorf("%s as %s: %s", kind, who, body)
			}
		}
	}
}

func TestOnlyAnAdminMayValidateALargeConfiguration(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator})
	large := "sites: []\n" + strings.Repeat("# a comment\n", manifest.ReaderLimits.MaxBytes/10)
	d.expectStatus(403, "POST", "/v1/config/validate", large, "Who", "viewer")
	d.expectStatus(200, "POST", "/v1/config/validate", large, "Who", "admin")
}
