package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/must"
)

// BMCUser and BMCPassword are the credentials of the simulated BMCs.
const (
	BMCUser     = "root"
	BMCPassword = "calvin"
	bmcControl  = "127.0.0.1:8000" // This address is inside the BMC's own host.
)

// BMC is the simulated baseboard management controller of a host. It runs on a separate host in the
// lab's network, so that it stays reachable when the managed host is isolated.
type BMC struct {
	Host        *Host
	URL         string
	Fingerprint string // Fingerprint is the SHA-256 hash of the BMC's certificate, in hex.

	managed *Host
	process *Process
}

// PowerEvent is one JSON line in the output of a BMC.
type PowerEvent struct {
	Event string `json:"event"` // Event is "ready", "off" or "on".
	// Started is, for "off", the time at which the BMC began to kill processes.
	Started     time.Time `json:"began"`
	At          time.Time `json:"at"` // At is, for "off", the time at which no process was left.
	URL         string    `json:"url"`
	Fingerprint string    `json:"fingerprint"`
	Error       string    `json:"error"`
}

// AddBMC creates the host bmc<i>, and starts the BMC of the managed host on it.
func (l *Lab) AddBMC(t testing.TB, i int, managed *Host) *BMC {
	t.Helper()
	return l.AddHost(t, fmt.Sprint("bmc", i), 30+i).ServeBMC(t, managed, "-control", bmcControl, "-user", BMCUser,
		"-password", BMCPassword)
}

// ServeBMC starts the BMC of the managed host on h, and waits until it is ready. The flags are
// passed to test/cmd/labbmc.
func (h *Host) ServeBMC(t testing.TB, managed *Host, flags ...string) *BMC {
	t.Helper()
	argv := []string{Build(t, "test/cmd/labbmc"), "-namespace", managed.Namespace(), "-listen", h.IP() + ":443"}
	h.isBMC = true
	b := &BMC{Host: h, managed: managed, process: h.MustStart(t, Command{Argv: append(argv, flags...)})}
	WaitFor(t, DefaultTimeout, h.name+" to report its address", func() bool { return len(b.Events()) > 0 })
	ready := b.Events()[0]
	b.URL, b.Fingerprint = ready.URL, ready.Fingerprint
	return b
}

// SimulateBMC runs a BMC inside the test process until the test ends. The BMC listens on a port of
// the host. Its machines are only power states, so a power-off kills no process.
func (h *Host) SimulateBMC(t testing.TB, c simulated.Config) (b *simulated.BMC) {
	t.Helper()
	c.Listen = h.IP() + ":0"
	c.User = BMCUser
	c.Password = BMCPassword
	must.NoError(t, h.runInNetwork(c.Listen, func() (err error) {
		b, err = simulated.New(c)
		return err
	}))
	must.Run(t, b.Run)
	return b
}

// DeviceYAML returns an entry for the devices list of a configuration file that defines the BMC as
// a Redfish fence device.
func (b *BMC) DeviceYAML(name string) string {
	return fmt.Sprintf("- {name: %s, driver: redfish, settings: {url: %q, user: %s, password: %s, cert_sha256: %q}}",
		name, b.URL, BMCUser, BMCPassword, b.Fingerprint)
}

// Events returns what the BMC has reported so far.
func (b *BMC) Events() []PowerEvent {
	var events []PowerEvent
	for line := range strings.Lines(b.process.Output()) {
		var e PowerEvent
		if json.Unmarshal([]byte(line), &e) == nil && e.Event != "" { // The other lines are log messages.
			events = append(events, e)
		}
	}
	return events
}

// OffSince returns the first successful power-off that began after since, or an error if there is
// none.
func (b *BMC) OffSince(since time.Time) (PowerEvent, error) {
	for _, e := range b.Events() {
		if e.Event == "off" && e.Error == "" && e.Started.After(since) {
			return e, nil
		}
	}
	return PowerEvent{}, fmt.Errorf("%s never received a command to power off its host", b.Host.Name())
}

// WaitOff waits until [BMC.OffSince] finds a power-off, and returns it.
func (b *BMC) WaitOff(t testing.TB, timeout time.Duration, since time.Time) PowerEvent {
	t.Helper()
	return WaitValue(t, timeout, "the power-off", func(context.Context) (PowerEvent, error) {
		return b.OffSince(since)
	})
}

// SetPower sets the power state to "On" or "Off" as the power button would, without a Redfish
// command.
func (b *BMC) SetPower(t testing.TB, power string) {
	b.postControl(t, "power", map[string]any{"system": "1", "power": power})
}

// Power returns the power state of the managed host: "On", "Off", or a transitional state.
func (b *BMC) Power(t testing.TB) string {
	t.Helper()
	var body struct{ Systems map[string]string }
	client := b.Host.APIClient(DefaultTimeout, nil)
	must.NoError(t, client.CallOK(t.Context(), "GET", "http://"+bmcControl+"/control/power", "", &body))
	return body.Systems["1"]
}

// SetFaults replaces the faults that the BMC simulates. Package simulated defines their names.
func (b *BMC) SetFaults(t testing.TB, faults ...string) {
	b.postControl(t, "fault", map[string]any{"faults": append([]string{}, faults...)})
}

// SetPowerDelay clears the BMC's faults, and sets how long the managed host takes to follow a power
// command.
func (b *BMC) SetPowerDelay(t testing.TB, d time.Duration) {
	b.postControl(t, "fault", map[string]any{"faults": []string{}, "delay": d.String()})
}

// postControl posts a request as JSON to the control API of the simulated BMC.
func (b *BMC) postControl(t testing.TB, endpoint string, request any) {
	t.Helper()
	body := must.Get(json.Marshal(request))(t)
	client := b.Host.APIClient(5*time.Second, nil)
	must.NoError(t, client.CallOK(t.Context(), "POST", "http://"+bmcControl+"/control/"+endpoint, string(body), nil))
}
