package redfish

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
)

// These values of stubBMC.status stand for failures without an HTTP status.
const (
	connectionLost = -1
	neverResponds  = -2
)

const stubManager = "/redfish/v1/Managers/1"

// stubBMC is an http.RoundTripper that acts as a BMC. It accepts every command without any effect.
type stubBMC struct {
	url          string
	power        string
	startedAt    time.Time
	isDown       bool
	needsSession bool // needsSession makes the BMC offer sessions and reject Basic authentication.
	outage       int  // outage is the response to all requests, unless it is zero.
	status       int  // status is the response to the next reads of stubManager.
	failures     int  // failures is the number of reads that get that status. It is negative for all.
	managerReads int
}

// newStubBMC returns a BMC that has just started and reports Off.
func newStubBMC(status, failures int) *stubBMC {
	url := "http://" + rand.Text() + ".example"
	return &stubBMC{url: url, power: "Off", startedAt: time.Now(), status: status, failures: failures}
}

func (b *stubBMC) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.isDown {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	if b.outage == neverResponds {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	if b.outage != 0 {
		w.WriteHeader(b.outage)
		return w.Result(), nil
	}
	if b.needsSession && r.Header.Get("X-Auth-Token") == "" {
		serveLogin(w, r)
		return w.Result(), nil
	}
	if r.URL.Path != stubManager {
		_, _ = fmt.Fprintf(w, `{"PowerState":%q,"Links":{"ManagedBy":[{"@odata.id":%q}]},
			"Actions":{"#ComputerSystem.Reset":{"target":"/redfish/v1/Reset"}}}`, b.power, stubManager)
		return w.Result(), nil
	}
	b.managerReads++
	if b.failures == 0 {
		_, _ = fmt.Fprintf(w, `{"LastResetTime":%q,"DateTime":%q}`,
			b.startedAt.Format(time.RFC3339), time.Now().Format(time.RFC3339))
		return w.Result(), nil
	}
	b.failures--
	switch b.status {
	case connectionLost:
		return nil, errors.New("connection lost")
	case neverResponds:
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w.WriteHeader(b.status)
	return w.Result(), nil
}

// serveLogin answers a request that has no session token.
func serveLogin(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/redfish/v1/":
		_, _ = fmt.Fprint(w, `{"Links":{"Sessions":{"@odata.id":"/redfish/v1/Sessions"}}}`)
	case "/redfish/v1/Sessions":
		w.Header().Set("X-Auth-Token", "token")
		w.Header().Set("Location", "/redfish/v1/Sessions/1")
		w.WriteHeader(http.StatusCreated)
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func (b *stubBMC) openDevice(t *testing.T) *Device {
	config := Config{URL: b.url, Username: "user", Password: fencetest.PasswordPrefix, System: "/redfish/v1/Systems/1"}
	config.Insecure = true
	if b.needsSession {
		config.Auth = AuthSession
	}
	d := must.Get(New(config))(t)
	d.transport.base.RegisterProtocol("http", b)
	return d
}

// tryFence makes one fencing attempt with a new device, as a witness does, and reports whether the
// power-off was confirmed.
func (b *stubBMC) tryFence(t *testing.T) bool {
	return fencing.Off(t.Context(), fencetest.NewHost(b.openDevice(t)), fencing.Timing{}).Outcome == fencing.Confirmed
}

// forEachFailure runs a test in virtual time for each way in which a read of the uptime can fail.
func forEachFailure(t *testing.T, run func(t *testing.T, status int)) {
	for _, status := range []int{
		connectionLost, neverResponds, http.StatusOK, http.StatusNoContent, http.StatusForbidden,
		http.StatusNotFound, http.StatusTooManyRequests, http.StatusServiceUnavailable,
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, status) }) })
	}
}

func TestUptimeFailsOnce(t *testing.T) {
	forEachFailure(t, func(t *testing.T, status int) {
		bmc := newStubBMC(status, 1)
		must.Equal(t, bmc.tryFence(t), false, "confirmed just after a restart")
		time.Sleep(bmcSettleTime)
		must.Equal(t, bmc.tryFence(t), true, "confirmed after the settle time")
	})
}

// TestUptimeIsNeverReadable includes long pauses, because the witnesses take turns retrying.
func TestUptimeIsNeverReadable(t *testing.T) {
	forEachFailure(t, func(t *testing.T, status int) {
		for _, pause := range []time.Duration{2 * time.Second, 30 * time.Second, 15 * time.Minute} {
			bmc := newStubBMC(status, -1)
			for attempts := 1; !bmc.tryFence(t); attempts++ {
				if attempts > 4 && time.Since(bmc.startedAt) > bmcSettleTime+time.Minute {
					t.Fatalf("unconfirmed after %d attempts with pauses of %v", attempts, pause)
				}
				time.Sleep(pause)
			}
			must.Equal(t, time.Since(bmc.startedAt) >= bmcSettleTime, true, "waited for the settle time")
		}
	})
}

// TestUptimeFailedEarlier checks that old failures do not shorten the wait after a restart.
func TestUptimeFailedEarlier(t *testing.T) {
	readOnce := func(t *testing.T, bmc *stubBMC) { _, _ = bmc.openDevice(t).Read(t.Context()) }
	outage := func(status int) func(*testing.T, *stubBMC) {
		return func(t *testing.T, b *stubBMC) {
			d := b.openDevice(t)
			must.Get(d.Read(t.Context()))(t)
			b.outage = status
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			_, _ = d.Read(ctx)
			b.outage = 0
		}
	}
	for name, between := range map[string]func(*testing.T, *stubBMC){
		"silent":     outage(neverResponds),
		"HTTP 503":   outage(http.StatusServiceUnavailable),
		"long ago":   func(*testing.T, *stubBMC) { time.Sleep(2 * time.Hour) },
		"readable":   func(t *testing.T, b *stubBMC) { b.failures = 0; readOnce(t, b); b.failures = -1 },
		"powered on": func(t *testing.T, b *stubBMC) { b.power = "On"; readOnce(t, b); b.power = "Off" },
		"down":       func(t *testing.T, b *stubBMC) { b.isDown = true; readOnce(t, b); b.isDown = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bmc := newStubBMC(http.StatusServiceUnavailable, -1)
				for range 10 {
					bmc.tryFence(t)
				}
				must.Equal(t, bmc.tryFence(t), true, "confirmed before the restart")
				between(t, bmc)
				must.Equal(t, bmc.tryFence(t), false, "confirmed after the restart")
			})
		})
	}
}

// TestUptimeFailsInIsolatedReads checks that the time between rare reads does not end the wait.
func TestUptimeFailsInIsolatedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := newStubBMC(http.StatusServiceUnavailable, -1)
		for range 3 {
			fencetest.ExpectPowerState(t, bmc.openDevice(t), fencing.PowerTransition)
			time.Sleep(5 * time.Minute)
		}
		must.Equal(t, bmc.tryFence(t), false, "confirmed")
	})
}

// TestUptimeIsDenied checks that a denied read is not repeated, which could lock the account.
func TestUptimeIsDenied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := newStubBMC(http.StatusUnauthorized, -1)
		must.Equal(t, bmc.tryFence(t), false, "confirmed")
		must.Equal(t, bmc.managerReads, 1)
	})
}

// TestUptimeFailsDuringCheck checks the warning, and that only a missing permission skips the wait.
func TestUptimeFailsDuringCheck(t *testing.T) {
	forEachFailure(t, func(t *testing.T, status int) {
		for _, power := range []string{"On", "Off"} {
			bmc := newStubBMC(status, -1)
			warns := func() bool {
				bmc.power = power
				defer func() { bmc.power = "Off" }()
				ready := must.Get(bmc.openDevice(t).Check(t.Context()))(t)
				return strings.Contains(fmt.Sprint(ready.Warnings), "uptime cannot be read")
			}
			must.Equal(t, warns(), true, "warns while the uptime is unreadable")
			must.Equal(t, bmc.tryFence(t), power == "On" && status == http.StatusForbidden, "confirmed at once")
			bmc.failures = 0
			must.Equal(t, warns(), false, "warns while the uptime is readable")
			bmc.failures = -1
			must.Equal(t, bmc.tryFence(t), false, "confirmed after a new failure")
		}
	})
}

// TestUptimeIsDeniedWithoutBasicAuthentication checks that a denied read leaves a usable login.
func TestUptimeIsDeniedWithoutBasicAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := newStubBMC(http.StatusForbidden, -1)
		bmc.needsSession = true
		must.Equal(t, bmc.tryFence(t), false, "confirmed just after a restart")
		for range 10 {
			bmc.tryFence(t)
		}
		must.Equal(t, bmc.tryFence(t), true, "confirmed after the wait")
	})
}

func TestSuccessStatusWithoutResource(t *testing.T) {
	for _, status := range []int{http.StatusCreated, http.StatusAccepted, http.StatusNoContent} {
		d := newStubBMC(status, -1).openDevice(t)
		must.NoError(t, d.connect())
		_, err := d.fetchObject(stubManager)
		must.Equal(t, errors.Is(err, errUnexpectedResponse), true, "reading a resource fails")
		d.config.Chassis = stubManager
		_, err = d.findChassisResetTarget("ForceOff")
		must.Equal(t, errors.Is(err, errUnexpectedResponse), true, "reading the chassis fails")
	}
}
