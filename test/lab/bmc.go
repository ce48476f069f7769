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

const (
	BMCUser     = "root"
	BMCPassword = "calvin"
	bmcControl  = "127.0.0.1:8000" // in its own host
)

// BMC is the management controller of a host. It is a host of its own
// on the lab's network, so that it stays reachable when its machine is cut off.
type BMC struct {
	Host        *Host
	URL         string
	Fingerprint string // SHA-256 of its certificate, hex

	of      *Host
	process *Process
}

// PowerEvent is one line of a BMC's output.
type PowerEvent struct {
	Event       string    `json:"event"` // ready, off, on
	Started     time.Time `json:"began"` // off: when the killing began
	At          time.Time `json:"at"`    // off: when no process was left
	URL         string    `json:"url"`
	Fingerprint string    `json:"fingerprint"`
	Error       string    `json:"error"`
}

// AddBMC makes the host bmc<i> and starts there the BMC of the given host.
func (l *Lab) AddBMC(t testing.TB, i int, of *Host) *BMC {
	t.Helper()
	return l.AddHost(t, fmt.Sprint("bmc", i), 30+i).ServeBMC(t, of, "-control", bmcControl, "-user", BMCUser, "-password", BMCPassword)
}

// ServeBMC makes the host the BMC of another one, with flags of test/cmd/labbmc.
func (h *Host) ServeBMC(t testing.TB, of *Host, flags ...string) *BMC {
	t.Helper()
	argv := []string{Build(t, "test/cmd/labbmc"), "-namespace", of.Namespace(), "-listen", h.IP() + ":443"}
	h.isBMC = true
	b := &BMC{Host: h, of: of, process: h.MustStart(t, Command{Argv: append(argv, flags...)})}
	WaitFor(t, DefaultTimeout, h.name+" to say where it serves", func() bool { return len(b.Events()) > 0 })
	ready := b.Events()[0]
	b.URL, b.Fingerprint = ready.URL, ready.Fingerprint
	return b
}

// SimulateBMC makes this process a BMC at a port of the host, until the test ends. Its machines are only states.
func (h *Host) SimulateBMC(t testing.TB, c simulated.Config) (b *simulated.BMC) {
	t.Helper()
	c.Listen, c.User, c.Password = h.IP()+":0", BMCUser, BMCPassword
	must.NoError(t, h.inside(c.Listen, func() (err error) {
		b, err = simulated.New(c)
		return err
	}))
	must.Run(t, b.Run)
	return b
}

// DeviceYAML declares it in the list of devices of a manifest.
func (b *BMC) DeviceYAML(name string) string {
	return fmt.Sprintf("- {name: %s, driver: redfish, settings: {url: %q, user: %s, password: %s, cert_sha256: %q}}", name, b.URL, BMCUser, BMCPassword, b.Fingerprint)
}

// Events returns what the BMC has reported so far.
func (b *BMC) Events() []PowerEvent {
	var events []PowerEvent
	for line := range strings.Lines(b.process.Output()) {
		var e PowerEvent
		if json.Unmarshal([]byte(line), &e) == nil && e.Event != "" { // other lines are its log
			events = append(events, e)
		}
	}
	return events
}

// OffSince returns when the host was completely off, for the first time after
// the given instant.
func (b *BMC) OffSince(since time.Time) (PowerEvent, error) {
	for _, e := range b.Events() {
		if e.Event == "off" && e.Error == "" && e.Started.After(since) {
			return e, nil
		}
	}
	return PowerEvent{}, fmt.Errorf("%s was never told to power its host off", b.Host.Name())
}

// WaitOff waits for OffSince.
func (b *BMC) WaitOff(t testing.TB, bound time.Duration, since time.Time) PowerEvent {
	t.Helper()
	return WaitValue(t, bound, "the power-off", func(context.Context) (PowerEvent, error) { return b.OffSince(since) })
}

// SetPower sets the machine's power as its button does, without a command by
// Redfish: "On" or "Off".
func (b *BMC) SetPower(t testing.TB, power string) {
	b.post(t, "power", map[string]any{"system": "1", "power": power})
}

// Power is "On" or "Off", or what is between them.
func (b *BMC) Power(t testing.TB) string {
	t.Helper()
	var body struct{ Systems map[string]string }
	must.NoError(t, b.Host.APIClient(DefaultTimeout, nil).CallOK(t.Context(), "GET", "http://"+bmcControl+"/control/power", "", &body))
	return body.Systems["1"]
}

// SetFaults replaces the BMC's faults (package simulated names them).
func (b *BMC) SetFaults(t testing.TB, faults ...string) {
	b.post(t, "fault", map[string]any{"faults": append([]string{}, faults...)})
}

// SetPowerDelay ends its faults, and says how long its machine takes to follow an order.
func (b *BMC) SetPowerDelay(t testing.TB, d time.Duration) {
	b.post(t, "fault", map[string]any{"faults": []string{}, "delay": d.String()})
}

func (b *BMC) post(t testing.TB, what string, order any) {
	t.Helper()
	body := must.Get(json.Marshal(order))(t)
	must.NoError(t, b.Host.APIClient(5*time.Second, nil).CallOK(t.Context(), "POST", "http://"+bmcControl+"/control/"+what, string(body), nil))
}
