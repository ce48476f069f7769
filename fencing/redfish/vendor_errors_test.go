package redfish_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/internal/options"
)

// TestAlreadyOffResponses checks which refusals of a power-off count as "already off", and that
// similar refusals do not.
func TestAlreadyOffResponses(t *testing.T) {
	const extended = `{"error":{"code":"x.ExtendedInfo","message":"See @Message.ExtendedInfo for more ` +
		`information.","@Message.ExtendedInfo":[`
	for name, c := range map[string]struct {
		power   string
		status  int
		body    string
		already bool
	}{
		"taken": {"Off", 204, "", false},
		"iDRAC": {
			"Off",
			409,
			extended + `{"Message":"Server is already powered OFF.","MessageId":"IDRAC.2.8.PSU501"}]}}`,
			true,
		},
		"iLO": {
			"Off",
			400,
			extended + `{"MessageArgs":["Power is off"],"MessageId":"iLO.2.16.InvalidOperationForSystemState"}]}}`,
			true,
		},
		"iLO, without arguments": {
			"Off",
			400,
			extended + `{"MessageId":"iLO.0.10.InvalidOperationForSystemState"}]}}`,
			true,
		},
		"no reason given": {
			"Off",
			400,
			extended + `{"MessageId":"Base.1.4.GeneralError","Message":"A general error has occurred."}]}}`,
			true,
		},
		"no body":       {"Off", 409, "", true},
		"no reason, on": {"On", 409, extended + `{"MessageId":"Base.1.4.GeneralError"}]}}`, false},
		"busy": {
			"Off",
			409,
			extended + `{"Message":"A power operation is already in progress."}]}}`,
			false,
		},
		"not supported": {
			"Off",
			400,
			extended + `{"MessageId":"Base.1.4.ActionParameterNotSupported"}]}}`,
			false,
		},
		// The type of RelatedProperties is wrong. The advice must still not be read as the reason.
		"advice in a malformed error": {
			"On",
			400,
			extended + `{"Message":"Refused.","RelatedProperties":"x","Resolution":"Turn the power off."}]}}`,
			false,
		},
		"server error": {"Off", 500, extended + `{"Message":"power is off"}]}}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			bmc := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodPost:
					w.WriteHeader(c.status)
					_, _ = w.Write([]byte(c.body))
				case r.URL.Path == "/redfish/v1/":
					_, _ = w.Write([]byte(`{}`))
				default:
					_, _ = w.Write([]byte(strings.Replace(system("/reset"), `"On"`, `"`+c.power+`"`, 1)))
				}
			}))
			defer bmc.Close()
			d := openDevice(t, redfish.Config{
				URL:        bmc.URL,
				Username:   "admin",
				Password:   "p",
				TLSOptions: options.TLSOptions{Insecure: true},
				System:     "/redfish/v1/Systems/1",
			})
			err := d.Off(t.Context())
			if errors.Is(err, fencing.ErrAlreadyInState) != c.already || (err == nil) != (c.status == 204) {
				t.Errorf("%v", err)
			}
			_ = d.Close(t.Context())
		})
	}
}

// A property of the service root that the driver does not need must not prevent a power-off.
func TestLoginIgnoresWronglyTypedProperties(t *testing.T) {
	const root = `{"@odata.etag": 7, "ProtocolFeaturesSupported": {"MultipleHTTPRequests": "true"},
		"Links": {"Sessions": {"@odata.id": "/sessions"}}}`
	bmc := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/redfish/v1/":
			_, _ = w.Write([]byte(root))
		case r.URL.Path == "/sessions":
			w.Header().Set("X-Auth-Token", "token")
			w.Header().Set("Location", "/sessions/1")
			w.WriteHeader(http.StatusCreated)
		case r.Header.Get("X-Auth-Token") != "token":
			w.WriteHeader(http.StatusUnauthorized)
		case r.Method == http.MethodGet:
			_, _ = w.Write([]byte(system("/reset")))
		}
	}))
	defer bmc.Close()
	d := openDevice(t, redfish.Config{
		URL:        bmc.URL,
		Username:   "admin",
		Password:   "p",
		Auth:       redfish.AuthSession,
		TLSOptions: options.TLSOptions{Insecure: true},
		System:     "/redfish/v1/Systems/1",
	})
	if err := errors.Join(d.Off(t.Context()), d.Close(t.Context())); err != nil {
		t.Error(err)
	}
}

// TestRedirects checks that a redirect is followed if it adds a slash and names the BMC by its IP
// address, and that a redirect to another port is refused and reported.
func TestRedirects(t *testing.T) {
	for name, c := range map[string]struct {
		fault simulated.Fault
		auth  redfish.Auth
		says  string
	}{
		"slash":          {simulated.RedirectSlash, redfish.AuthBasic, ""},
		"slash, session": {simulated.RedirectSlash, redfish.AuthSession, ""},
		"port":           {simulated.RedirectPort, redfish.AuthBasic, "https://127.0.0.1:8080"},
	} {
		t.Run(name, func(t *testing.T) {
			bmc := startBMC(t, simulated.Config{}, c.fault)
			cfg := deviceConfig(bmc)
			cfg.URL = strings.Replace(bmc.URL(), "127.0.0.1", "localhost", 1)
			cfg.System = "/redfish/v1/Systems/1"
			cfg.Auth = c.auth
			r := fencetest.Fence(t, fencetest.LongTiming, openDevice(t, cfg))
			isOff := bmc.Power("1") == simulated.Off
			wantOff := c.says == ""
			isConfirmed := r.Outcome == fencing.Confirmed
			if isOff != wantOff || isConfirmed != isOff || !strings.Contains(r.Reason, c.says) {
				t.Errorf("%s: %s", r.Outcome, r.Reason)
			}
			if bmc.SessionCount() > 0 {
				t.Error("a session was left behind")
			}
		})
	}
}
