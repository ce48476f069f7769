package fence

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/pdu"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

var realDrivers = map[string]Driver{
	"pdu":     func(s map[string]string) (fencing.Device, error) { return pdu.Open(s) },
	"redfish": func(s map[string]string) (fencing.Device, error) { return redfish.Open(s) },
}

// rack is the hosts h1 to h3 on simulated devices, with a configuration in which the device of h1
// is wrong.
type rack struct {
	devices [3]host.Device
	isOn    func(host int) bool // isOn returns the true power state of a host, indexed from 0.
	// configuredTargetOff is true if the target configured for h1 is off, so that a reading reveals
	// the mistake.
	configuredTargetOff bool
}

// bmcLayout describes the BMCs of the three hosts and of a fourth machine.
type bmcLayout struct {
	at            [3]int // at is the index of the BMC that is configured for each host.
	named, pinned bool   // named makes the BMCs report host names, and pinned configures their serial numbers.
	spare         bool   // spare powers the fourth machine off.
}

// newBMCRack returns a rack of simulated Redfish BMCs with the given layout.
func newBMCRack(t *testing.T, c bmcLayout) (r rack) {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	var all [4]*simulated.BMC
	for i := range all {
		system := simulated.System{SerialNumber: fmt.Sprint("CZ470", i)}
		if c.named {
			system.HostName = fmt.Sprint("h", i+1)
		}
		if c.spare && i == 3 {
			system.Power = simulated.Off
		}
		b := must.Get(simulated.New(simulated.Config{Systems: []simulated.System{system}}))(t)
		all[i] = b
		serving.Go(func() { _ = b.Run(t.Context()) })
	}
	for i, j := range c.at {
		settings := map[string]string{
			"url":         all[j].URL(),
			"cert_sha256": all[j].Fingerprint(),
			"user":        "admin",
			"password":    "password",
		}
		if c.pinned {
			settings["serial"] = fmt.Sprint("CZ470", i)
		}
		r.devices[i] = host.Device{Driver: "redfish", Settings: settings}
	}
	r.isOn = func(host int) bool { return all[host].Power("1") == simulated.On }
	r.configuredTargetOff = !r.isOn(c.at[0])
	return r
}

// newOutletRack returns a rack on two chained PDU units with eight outlets each. The mistake is a
// wrong outlet, a wrong unit or swapped cables. A wrong number may be out of range.
func newOutletRack(t *testing.T, rng *rand.Rand, mistake string) (r rack) {
	model := []string{"apc-rpdu2", "apc-epdu", "cyberpower-epdu2", "raritan-px2"}[rng.IntN(4)]
	profile := snmppdu.Profiles()[model]
	name := func(unit, outlet int) string { return fmt.Sprintf("%d.%d", unit+1, outlet+1) }
	profile.Outlets = nil
	for i := range 16 {
		s := snmppdu.OutletSpec{Name: name(i/8, i%8), Row: name(i/8, i%8), Unit: i/8 + 1, Number: i%8 + 1}
		if profile.UnitColumn != "" { // This model has one table for all units.
			s.Row = fmt.Sprint(i + 1)
		}
		profile.Outlets = append(profile.Outlets, s)
	}
	p := snmppdu.NewFromProfile(profile)
	l := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { _ = l.Close() })
	go func() { _ = (&snmppdu.Agent{PDU: p}).Serve(l) }()

	order, names := rng.Perm(16), profile.OutletNames()
	feeds := []string{names[order[0]], names[order[1]], names[order[2]]}
	for _, unused := range order[10:] {
		p.SwitchOff(names[unused])
	}
	at := slices.Clone(feeds)
	switch unit, outlet := order[0]/8, order[0]%8; mistake {
	case "outlet":
		at[0] = name(unit, (outlet+1+rng.IntN(8))%9)
	case "unit":
		at[0] = name((unit+1+rng.IntN(2))%3, outlet)
	default:
		at[0], at[1] = at[1], at[0]
	}
	for i, outlet := range at {
		r.devices[i] = host.Device{Driver: "pdu", Settings: map[string]string{
			"address":          l.LocalAddr().String(),
			"model":            model,
			"outlets":          outlet,
			"version":          "2c",
			"community":        "private",
			"timeout":          "10s",
			"call_timeout":     "30s",
			"confirm_off_time": "1s",
		}}
	}
	r.isOn = func(host int) bool { return slices.Contains(p.PoweredOutlets(), feeds[host]) }
	r.configuredTargetOff = !slices.Contains(p.PoweredOutlets(), at[0])
	return r
}

// configureCommand returns a command that applies cfg with its devices replaced by those of the
// rack.
func (r *rack) configureCommand(cfg witness.Config) entry.Command {
	cfg.Hosts, cfg.Devices = slices.Clone(cfg.Hosts), nil
	for i, d := range r.devices {
		d.Name = fmt.Sprint("d", i+1)
		cfg.Devices = append(cfg.Devices, d)
		cfg.Hosts[i].Fence = []host.FenceStep{{Level: 1, Device: d.Name}}
	}
	return witness.Configure{Config: cfg}
}
