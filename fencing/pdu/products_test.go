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

// serve lets an agent answer on a loopback port.
func serve(t *testing.T, a *snmppdu.Agent) string {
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

func product(t *testing.T, name string) *snmppdu.PDU {
	t.Helper()
	return must.Get(snmppdu.New(name))(t)
}

func openDevice(t *testing.T, address, model, outlets string, more ...string) *Device {
	t.Helper()
	settings := map[string]string{"address": address, "model": model, "outlets": outlets, "version": "2c", "community": "private"}
	for i := 0; i < len(more); i += 2 {
		settings[more[i]] = more[i+1]
	}
	d := fencetest.Open(t, Open, settings)
	return d.(*Device)
}

// roomy has time for a busy machine. Off has to last longer than the reboots of these tests.
var roomy = fencing.Timing{OperationTimeout: 5 * time.Minute, OffAttemptTimeout: time.Minute, ContactTimeout: time.Minute, CallTimeout: time.Minute, Linger: time.Second}

// brief is for what cannot succeed.
var brief = fencing.Timing{OffAttemptTimeout: time.Second, ContactTimeout: time.Minute, CallTimeout: time.Minute, Linger: 100 * time.Millisecond, RetryInterval: 50 * time.Millisecond}

// lawful fails if anything was written that no driver may ever write.
func lawful(t *testing.T, p *snmppdu.PDU) {
	t.Helper()
	for _, s := range p.SetRequests() {
		if s.ForbiddenReason != "" {
			t.Errorf("%s = %s was written (outlet %q): %s", s.OID, s.Value, s.Outlet, s.ForbiddenReason)
		}
	}
}

func products() []string { return slices.Sorted(maps.Keys(snmppdu.Profiles())) }

// TestEveryProduct plays every product as its MIB describes it: the outlet that is declared goes off and on, and no other.
func TestEveryProduct(t *testing.T) {
	tested := map[string]bool{}
	for i, name := range products() {
		version := []string{"1", "2c"}[i%2] // version 1 has no words for what is missing
		tested[snmppdu.Profiles()[name].Model] = true
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := product(t, name)
			address, all := serve(t, &snmppdu.Agent{PDU: p}), p.PoweredOutlets()
			names := p.Profile.OutletNames()
			for i, outlet := range names {
				if i > 0 && (i < 7 || i > 10) && i < len(names)-1 { // the first, the last, and those where a number gets a digit more
					continue
				}
				d := openDevice(t, address, p.Profile.Model, outlet, "version", version)
				fencetest.ExpectOutcome(t, roomy, fencing.Confirmed, "", d)
				if got := slices.DeleteFunc(slices.Clone(all), func(o string) bool { return o == outlet }); !slices.Equal(p.PoweredOutlets(), got) {
					t.Fatalf("outlet %s was to be off alone; on are %v", outlet, p.PoweredOutlets())
				}
				if on := fencing.On(t.Context(), fencetest.NewHost(d), roomy); on.Outcome != fencing.Confirmed || !slices.Equal(p.PoweredOutlets(), all) {
					t.Fatalf("outlet %s: %s: %s; on are %v", outlet, on.Outcome, on.Reason, p.PoweredOutlets())
				}
			}
			lawful(t, p)
		})
	}
	for _, m := range models {
		if !tested[m.name] {
			t.Errorf("no simulated device for model %s", m.name)
		}
	}
}

// TestMissingOutlet: the one after the last does not exist, whatever the PDU reads there. The answer says which ones do.
func TestMissingOutlet(t *testing.T) {
	for _, name := range products() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := product(t, name)
			last := p.Profile.Outlets[len(p.Profile.Outlets)-1].Name
			at := strings.LastIndex(last, ".") + 1
			number := must.Get(strconv.Atoi(last[at:]))(t)
			outlet := last[:at] + strconv.Itoa(number+1)
			address := serve(t, &snmppdu.Agent{PDU: p})
			for _, version := range []string{"1", "2c"} {
				r := fencetest.Fence(t, roomy, openDevice(t, address, p.Profile.Model, outlet, "version", version))
				_, has, found := strings.Cut(r.Reason, "no outlet "+outlet+". Its outlets are ")
				has = strings.Split(has, ". ")[0]
				to := has[strings.LastIndex(has, " ")+1:] // a unit that has a default is left out
				if r.Outcome != fencing.Refused || !found || to == "" || !strings.HasSuffix("."+last, "."+to) {
					t.Errorf("version %s: %s: %s", version, r.Outcome, r.Reason)
				}
			}
			if len(p.SetRequests()) > 0 {
				t.Errorf("written: %+v", p.SetRequests())
			}
		})
	}
}

// TestSomebodysReboot: an outlet in the off phase of a reboot goes on by itself, whatever is ordered meanwhile. Products that
// tell so are never read off; with the others, off has to last.
func TestSomebodysReboot(t *testing.T) {
	for _, name := range products() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := product(t, name)
			outlet := p.Profile.Outlets[2].Name
			address := serve(t, &snmppdu.Agent{PDU: p})
			tells := p.Profile.Status.Rebooting != 0 || slices.ContainsFunc(p.Profile.ExtraColumns, func(b snmppdu.ExtraColumn) bool { return b.Pending != 0 })
			p.RebootOutlet(outlet, time.Hour)
			d := openDevice(t, address, p.Profile.Model, outlet)
			r, err := d.Read(t.Context())
			if err != nil || (r.State == fencing.PowerOff) == tells {
				t.Errorf("in the off phase it is %s %q, %v", r.State, r.Raw, err)
			}
			p.RebootOutlet(outlet, 200*time.Millisecond)
			res := fencetest.Fence(t, roomy, d)
			if res.Outcome != fencing.Confirmed || slices.Contains(p.PoweredOutlets(), outlet) {
				t.Errorf("%s, on are %v: %s", res.Outcome, p.PoweredOutlets(), res.Reason)
			}
			lawful(t, p)
		})
	}
}

// TestFailedRelay: a relay whose contacts do not open leaves the outlet on. Product lines that tell it, or measure what still
// goes through the outlet, are not read off.
func TestFailedRelay(t *testing.T) {
	told := 0
	for _, name := range products() {
		p := product(t, name)
		says := " 181 W"
		if slices.ContainsFunc(p.Profile.ExtraColumns, func(b snmppdu.ExtraColumn) bool { return b.Failed != 0 }) {
			says = "relay failed"
		} else if p.Profile.WattsColumn == "" {
			continue
		}
		told++
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p.Configure(snmppdu.Settings{Faults: []snmppdu.Fault{snmppdu.RelaysWelded}})
			outlet := p.Profile.Outlets[0].Name
			fencetest.ExpectOutcome(t, brief, fencing.Unknown, says, openDevice(t, serve(t, &snmppdu.Agent{PDU: p}), p.Profile.Model, outlet))
		})
	}
	if told < 18 {
		t.Errorf("only %d product lines tell it", told)
	}
}

// TestWrongModel puts every model on every product. Nothing is ever written, and what would fit is named.
func TestWrongModel(t *testing.T) {
	for _, name := range products() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := product(t, name)
			address := serve(t, &snmppdu.Agent{PDU: p})
			tried := map[string]bool{p.Profile.Model: true}
			for _, m := range models {
				if tried[m.name] {
					continue
				}
				tried[m.name] = true
				d := openDevice(t, address, m.name, strings.Repeat("1.", len(m.index)-1)+"1")
				r, err := d.Read(t.Context())
				if err == nil || r.State == fencing.PowerOff || !strings.Contains(err.Error(), "set model "+p.Profile.Model+" ") &&
					!strings.Contains(err.Error(), "set model "+p.Profile.Model+",") && !strings.Contains(err.Error(), "set model "+p.Profile.Model+".") {
					t.Errorf("%s: %s %q: %v", m.name, r.State, r.Raw, err)
				}
				if err := d.Off(t.Context()); err == nil {
					t.Errorf("%s: the order was taken", m.name)
				}
				_ = d.Close(t.Context())
			}
			if len(p.SetRequests()) > 0 || len(p.PoweredOutlets()) != len(p.Profile.Outlets) {
				t.Errorf("written: %+v", p.SetRequests())
			}
		})
	}
}
