package daemon

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/httpapi"
)

// Validating a configuration tests its fence devices. A device that is certainly wrong is an error
// that lists the valid values, and an unreachable device is a warning. No device receives a
// command.
func TestConfigValidationTestsFenceDevices(t *testing.T) {
	t.Parallel()
	bmc, err := simulated.New(simulated.Config{
		Systems: []simulated.System{
			{ID: "A", SerialNumber: "SN-A"},
			{ID: "B", SerialNumber: "SN-B", HostName: "db2.example.org"},
		},
		PDUs: []simulated.PDU{{SerialNumber: "PDU-7"}},
	})
	must.NoError(t, err)
	must.Run(t, bmc.Run)
	fencer := &fence.Fencer{
		Drivers:    drivers.All("w1", nil),
		AllowLocal: true,
		Timing:     fencing.Timing{ContactTimeout: 30e9, CallTimeout: 30e9},
	}
	api := httpapi.New(httpapi.Options{
		Backend:          memapi.New(httpapi.NodeInfo{Name: "w1", HasQuorum: true}),
		ConfigChecks:     drivers.ManifestChecks(fencer.CheckSettings),
		TestFenceDevices: newDeviceTester("w1", fencer),
	})
	validate := func(lines ...string) adminapi.ConfigCheckResponse {
		t.Helper()
		body := "devices:\n" + strings.Join(lines, "\n") + "\n"
		req := httptest.NewRequest(http.MethodPost, "/v1/config/validate?devices=true", strings.NewReader(body))
		req.Header.Set("Content-Type", "application/yaml")
		w := httptest.NewRecorder()
		api.ServeHTTP(w, req)
		var out adminapi.ConfigCheckResponse
		if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil || w.Code != http.StatusOK {
			t.Fatalf("%d %s: %v", w.Code, w.Body, err)
		}
		return out
	}
	device := func(name, driver, more string) string {
		return fmt.Sprintf(
			`- {name: %s, driver: %s, settings: {url: %q, user: admin, password: password, cert_sha256: %s, %s}}`,
			name, driver, bmc.URL(), bmc.Fingerprint(), more,
		)
	}
	manual := `- {name: person, driver: manual, settings: {instructions: "call"}}`
	relay := `- {name: relay, driver: gpio, settings: {witness: w2, chip: c, line: "1", sense_line: "2"}}`
	unreachable := `- {name: silent, driver: redfish, settings: {url: "https://127.0.0.1:1", user: admin, ` +
		`password: password, serial: X}}`
	got := validate(device("good", "redfish", "serial: SN-A"), manual, relay, unreachable)
	hasOneWarning := len(got.Warnings) == 1 && got.Warnings[0].Line == 5
	warnsAboutUnreachable := hasOneWarning &&
		strings.Contains(got.Warnings[0].Message, "the test failed from witness w1")
	if !got.Valid || !warnsAboutUnreachable {
		t.Errorf("%+v", got)
	}
	hosts := "hosts: [{name: db1, addresses: [10.0.0.1], fence: [{level: 1, device: one}]}, {name: db2, " +
		"addresses: [10.0.0.2], fence: [{level: 1, device: %s}]}]"
	swapped := []string{
		device("one", "redfish", "serial: SN-B"),
		device("two", "redfish", "serial: SN-A"),
		fmt.Sprintf(hosts, "two"),
	}
	got = validate(swapped...)
	reportsSwap := len(got.Errors) == 1 && got.Errors[0].Line == 2 &&
		strings.Contains(got.Errors[0].Message, "another host (db2)")
	if got.Valid || !reportsSwap {
		t.Errorf("exchanged BMCs: %+v", got)
	}
	swapped[0] = device("one", "redfish", "serial: SN-B, hostname: db2.example.org")
	if got := validate(swapped...); !got.Valid {
		t.Errorf("a name that is outdated and confirmed: %+v", got)
	}
	if got := validate(device("one", "redfish", "serial: SN-A"), device("two", "redfish", "serial: SN-B"),
		fmt.Sprintf(hosts, "two")); !got.Valid {
		t.Errorf("the right way round: %+v", got)
	}
	for what, c := range map[string]struct{ driver, more, says string }{
		"machine": {"redfish", "serial: SN-C", "serial SN-B"},
		"system":  {"redfish", "system: /redfish/v1/Systems/C", "serial SN-A"},
		"none":    {"redfish", "name: x", "2 systems"},
		"outlet":  {"redfish-outlet", "serial: PDU-7, outlets: B9", "A1, A2, A3, A4"},
		"path": {
			"redfish-outlet",
			"serial: PDU-7, outlets: /redfish/v1/PowerEquipment/RackPDUs/1/Outlets/B9",
			"A1, A2, A3, A4",
		},
		"pdu": {"redfish-outlet", "serial: PDU-8, outlets: A1", "PDU-7"},
	} {
		got := validate(device("good", "redfish", "serial: SN-A"), device("bad", c.driver, c.more))
		reportsBadDevice := len(got.Errors) == 1 && got.Errors[0].Line == 3 &&
			strings.Contains(got.Errors[0].Message, c.says)
		if got.Valid || !reportsBadDevice {
			t.Errorf("%s: %+v", what, got)
		}
	}
	if got := bmc.Commands(); len(got) > 0 ||
		slices.ContainsFunc(bmc.SystemIDs(), func(s string) bool { return bmc.Power(s) != simulated.On }) {
		t.Errorf("something was sent: %v", got)
	}
}
