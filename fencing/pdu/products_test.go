package pdu

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
)

func TestMain(m *testing.M) { fencetest.Main(m, 16) }

// serveAgent runs a simulated SNMP agent on a loopback port until the test ends, and returns its
// address.
func serveAgent(t *testing.T, a *snmppdu.Agent) string {
	t.Helper()
	l := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	var done sync.WaitGroup
	done.Go(func() {
		if err := a.Serve(l); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		done.Wait()
	})
	return l.LocalAddr().String()
}

func newSimulatedPDU(t *testing.T, name string) *snmppdu.PDU {
	t.Helper()
	return must.Get(snmppdu.New(name))(t)
}

// openDevice creates a device that uses SNMP version 2c. overrides holds further settings as key
// and value pairs.
func openDevice(t *testing.T, address, model, outlets string, overrides ...string) *Device {
	t.Helper()
	settings := map[string]string{
		"address":   address,
		"model":     model,
		"outlets":   outlets,
		"version":   "2c",
		"community": "private",
	}
	for i := 0; i < len(overrides); i += 2 {
		settings[overrides[i]] = overrides[i+1]
	}
	d := fencetest.Open(t, Open, settings)
	return d.(*Device)
}

// longTiming allows for a loaded machine. Its Linger is longer than the outlet reboots in these
// tests.
var longTiming = fencing.Timing{
	OperationTimeout:  5 * time.Minute,
	OffAttemptTimeout: time.Minute,
	ContactTimeout:    time.Minute,
	CallTimeout:       time.Minute,
	Linger:            time.Second,
}

// shortTiming is for operations that are expected to fail.
var shortTiming = fencing.Timing{
	OffAttemptTimeout: time.Second,
	ContactTimeout:    time.Minute,
	CallTimeout:       time.Minute,
	Linger:            100 * time.Millisecond,
	RetryInterval:     50 * time.Millisecond,
}

// expectNoForbiddenWrites fails the test if the simulated PDU received a value that a driver must
// never write.
func expectNoForbiddenWrites(t *testing.T, p *snmppdu.PDU) {
	t.Helper()
	for _, s := range p.SetRequests() {
		if s.ForbiddenReason != "" {
			t.Errorf("%s = %s was written (outlet %q): %s", s.OID, s.Value, s.Outlet, s.ForbiddenReason)
		}
	}
}

func productNames() []string { return slices.Sorted(maps.Keys(snmppdu.Profiles())) }

// TestEveryProduct checks, for every simulated product, that the configured outlet is switched off
// and on and that no other outlet changes. Every built-in model must have a simulated product.
func TestEveryProduct(t *testing.T) {
	tested := map[string]bool{}
	for i, name := range productNames() {
		// Both versions are tested, because version 1 has no values for missing objects.
		version := []string{"1", "2c"}[i%2]
		tested[snmppdu.Profiles()[name].Model] = true
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSimulatedPDU(t, name)
			address, all := serveAgent(t, &snmppdu.Agent{PDU: p}), p.PoweredOutlets()
			names := p.Profile.OutletNames()
			for i, outlet := range names {
				// Test only the first and last outlets, and those around the change to two-digit
				// numbers.
				isFirstOrLast := i == 0 || i == len(names)-1
				if !isFirstOrLast && (i < 7 || i > 10) {
					continue
				}
				d := openDevice(t, address, p.Profile.Model, outlet, "version", version)
				fencetest.ExpectOutcome(t, longTiming, fencing.Confirmed, "", d)
				if got := slices.DeleteFunc(slices.Clone(all), func(o string) bool {
					return o == outlet
				}); !slices.Equal(p.PoweredOutlets(), got) {
					t.Fatalf("outlet %s was to be off alone; on are %v", outlet, p.PoweredOutlets())
				}
				on := fencing.On(t.Context(), fencetest.NewHost(d), longTiming)
				if on.Outcome != fencing.Confirmed || !slices.Equal(p.PoweredOutlets(), all) {
					t.Fatalf("outlet %s: %s: %s; on are %v", outlet, on.Outcome, on.Reason, p.PoweredOutlets())
				}
			}
			expectNoForbiddenWrites(t, p)
		})
	}
	for _, m := range models {
		if !tested[m.name] {
			t.Errorf("no simulated device for model %s", m.name)
		}
	}
}

// TestMissingOutlet checks that the outlet after the last one is refused, whatever value the PDU
// reports for it, and that the error lists the existing outlets.
func TestMissingOutlet(t *testing.T) {
	for _, name := range productNames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSimulatedPDU(t, name)
			last := p.Profile.Outlets[len(p.Profile.Outlets)-1].Name
			at := strings.LastIndex(last, ".") + 1
			number := must.Get(strconv.Atoi(last[at:]))(t)
			outlet := last[:at] + strconv.Itoa(number+1)
			address := serveAgent(t, &snmppdu.Agent{PDU: p})
			for _, version := range []string{"1", "2c"} {
				r := fencetest.Fence(t, longTiming, openDevice(t, address, p.Profile.Model, outlet, "version", version))
				_, has, found := strings.Cut(r.Reason, "no outlet "+outlet+". Its outlets are ")
				has = strings.Split(has, ". ")[0]
				// The message omits a unit that has its default value.
				to := has[strings.LastIndex(has, " ")+1:]
				namesLastOutlet := found && to != "" && strings.HasSuffix("."+last, "."+to)
				if r.Outcome != fencing.Refused || !namesLastOutlet {
					t.Errorf("version %s: %s: %s", version, r.Outcome, r.Reason)
				}
			}
			if len(p.SetRequests()) > 0 {
				t.Errorf("written: %+v", p.SetRequests())
			}
		})
	}
}

// TestExternalReboot checks that the off phase of a reboot that another user started is not
// mistaken for a power-off. The outlet comes back on regardless of commands in the meantime.
// Products that report the reboot must not read as off, and for the others the Off reading must
// last.
func TestExternalReboot(t *testing.T) {
	for _, name := range productNames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSimulatedPDU(t, name)
			outlet := p.Profile.Outlets[2].Name
			address := serveAgent(t, &snmppdu.Agent{PDU: p})
			isPendingColumn := func(c snmppdu.ExtraColumn) bool { return c.Pending != 0 }
			reportsReboot := p.Profile.Status.Rebooting != 0 ||
				slices.ContainsFunc(p.Profile.ExtraColumns, isPendingColumn)
			p.RebootOutlet(outlet, time.Hour)
			d := openDevice(t, address, p.Profile.Model, outlet)
			r, err := d.Read(t.Context())
			if err != nil || (r.State == fencing.PowerOff) == reportsReboot {
				t.Errorf("in the off phase it is %s %q, %v", r.State, r.Raw, err)
			}
			p.RebootOutlet(outlet, 200*time.Millisecond)
			res := fencetest.Fence(t, longTiming, d)
			if res.Outcome != fencing.Confirmed || slices.Contains(p.PoweredOutlets(), outlet) {
				t.Errorf("%s, on are %v: %s", res.Outcome, p.PoweredOutlets(), res.Reason)
			}
			expectNoForbiddenWrites(t, p)
		})
	}
}

// TestFailedRelay checks that an outlet with welded contacts is not confirmed off by products that
// report relay failures or have a power meter.
func TestFailedRelay(t *testing.T) {
	detectable := 0
	for _, name := range productNames() {
		p := newSimulatedPDU(t, name)
		wantReason := " 181 W"
		if slices.ContainsFunc(p.Profile.ExtraColumns, func(b snmppdu.ExtraColumn) bool { return b.Failed != 0 }) {
			wantReason = "relay failed"
		} else if p.Profile.WattsColumn == "" {
			continue
		}
		detectable++
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p.Configure(snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.RelaysWelded}})
			outlet := p.Profile.Outlets[0].Name
			fencetest.ExpectOutcome(t, shortTiming, fencing.Unknown, wantReason,
				openDevice(t, serveAgent(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, outlet))
		})
	}
	if detectable < 18 {
		t.Errorf("the state is detectable on only %d product lines, want at least 18", detectable)
	}
}

// TestWrongModel configures every wrong model for every product. It checks that nothing is written
// and that the error names the right model.
func TestWrongModel(t *testing.T) {
	for _, name := range productNames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSimulatedPDU(t, name)
			address := serveAgent(t, &snmppdu.Agent{PDU: p})
			tried := map[string]bool{p.Profile.Model: true}
			for _, m := range models {
				if tried[m.name] {
					continue
				}
				tried[m.name] = true
				d := openDevice(t, address, m.name, strings.Repeat("1.", len(m.index)-1)+"1")
				r, err := d.Read(t.Context())
				suggestsModel := false
				if err != nil {
					advice := "set `model` to " + p.Profile.Model
					text := err.Error()
					suggestsModel = strings.Contains(text, advice+" ") || strings.Contains(text, advice+",") ||
						strings.Contains(text, advice+".")
				}
				if !suggestsModel || r.State == fencing.PowerOff {
					t.Errorf("%s: %s %q: %v", m.name, r.State, r.Raw, err)
				}
				if err := d.Off(t.Context()); err == nil {
					t.Errorf("%s: the command was accepted, want an error", m.name)
				}
				_ = d.Close(t.Context())
			}
			if len(p.SetRequests()) > 0 || len(p.PoweredOutlets()) != len(p.Profile.Outlets) {
				t.Errorf("written: %+v", p.SetRequests())
			}
		})
	}
}
