// Package drivers names every fence driver that there is, and checks the settings of what is
// declared: for a witness, which uses the drivers, and for witnessctl, which refuses what a
// witness would refuse before it asks one.
package drivers

import (
	"fmt"
	"maps"
	"strings"

	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/gpio"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/fencing/manual"
	"github.com/quorate/quorate/fencing/pdu"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/relay"
	"github.com/quorate/quorate/fencing/watchdog"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/alert/notify"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery/calendar"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/zone/view"
)

// All returns the fence drivers as the witness of a name has them. A relay on a board belongs
// to one witness, whose lines these are.
func All(node string, lines gpio.Lines) map[string]fence.Driver {
	return map[string]fence.Driver{
		"agent":    func(settings map[string]string) (fencing.Device, error) { return agent.Open(settings) },
		"gpio":     func(settings map[string]string) (fencing.Device, error) { return gpio.Open(settings, node, lines) },
		"ipmi":     func(settings map[string]string) (fencing.Device, error) { return ipmi.Open(settings) },
		"manual":   func(settings map[string]string) (fencing.Device, error) { return manual.Open(settings) },
		"pdu":      func(settings map[string]string) (fencing.Device, error) { return pdu.Open(settings) },
		"redfish":  func(settings map[string]string) (fencing.Device, error) { return redfish.Open(settings) },
		"relay":    func(settings map[string]string) (fencing.Device, error) { return relay.Open(settings) },
		"watchdog": func(settings map[string]string) (fencing.Device, error) { return watchdog.Open(settings) },

		"redfish-outlet": func(settings map[string]string) (fencing.Device, error) { return redfish.OpenOutlets(settings) },
	}
}

// ManifestChecks are all checks that a configuration has to pass. device returns every fault in the settings
// of a device: see [Offline] for one that needs no witness.
func ManifestChecks(device func(host.Device) error) manifest.Checks {
	known := map[string]bool{}
	for name := range All("", nil) {
		known[name] = true
	}
	return manifest.Checks{
		Drivers: known, Records: view.ValidateRecords, Zones: view.Validate,
		Settings: func(cfg *witness.Config) (out []host.ValidationError) {
			for i, d := range cfg.Devices {
				out = append(out, faults("devices", "device", i, d.Name, device(d))...)
			}
			for i, p := range cfg.Providers {
				if p.Driver != "" { // that is told already
					_, err := provider.Open(p.Driver, p.Settings, nil)
					out = append(out, faults("providers", "provider", i, p.Name, err)...)
				}
			}
			for i, e := range cfg.Endpoints {
				if open := runner.Drivers[e.Driver]; open != nil { // else that is told already
					_, err := open(runner.Env{}, &e, sealMasked(e.Settings))
					out = append(out, faults("endpoints", "endpoint", i, e.Name, err)...)
				}
			}
			for i, r := range cfg.Receivers {
				out = append(out, faults("receivers", "receiver", i, r.Name, notify.ValidateReceiver(&r, manifest.SecretMask))...)
			}
			for i, c := range cfg.Checks {
				out = append(out, faults("checks", "check", i, c.Name, check.Validate(&c))...)
			}
			out = append(out, alert.UnknownKinds(cfg.AlertConfig())...)
			return append(out, unknownZones(cfg)...)
		},
	}
}

// sealMasked makes a masked secret look sealed, so that a driver does not check its format.
func sealMasked(settings map[string]string) map[string]string {
	if settings["secret"] == manifest.SecretMask {
		settings = maps.Clone(settings)
		settings["secret"] = entry.SealedPrefix
	}
	return settings
}

// unknownZones returns an error for each window whose time zone this process does not know. The
// state machine cannot check that, because witnesses can have different time zone data.
func unknownZones(cfg *witness.Config) (out []host.ValidationError) {
	check := func(pathFormat string, index int, windows []string) {
		for i, text := range windows {
			if err := calendar.CheckZone(text); err != nil {
				out = append(out, host.ValidationError{Path: fmt.Sprintf(pathFormat+"[%d]", index, i), Msg: err.Error()})
			}
		}
	}
	for i, rule := range cfg.Alerts.Severities {
		check("alerts.severities[%d].during", i, rule.During)
	}
	for i, window := range cfg.Alerts.MaintenanceWindows {
		check("alerts.maintenance_windows[%d].during", i, window.During)
	}
	for i, receiver := range cfg.Receivers {
		check("receivers[%d].during", i, receiver.During)
	}
	for i, drill := range cfg.Drills {
		check("drills[%d].windows", i, drill.Windows)
		check("drills[%d].blackout_windows", i, drill.BlackoutWindows)
	}
	for i, freeze := range cfg.Freezes {
		check("freezes[%d].during", i, freeze.During)
	}
	return out
}

// ValidateOffline returns every fault in the settings of a device that can be found without a witness. Files
// that a driver reads are there, and whether devices may be at a witness itself is its own setting.
func ValidateOffline(d host.Device) error {
	d.Settings = options.WithoutFiles(d.Settings)
	return (&fence.Fencer{Drivers: All("", nil), AllowLocal: true}).CheckSettings(d)
}

// faults makes one of each line of an error: see errors.Join.
func faults(list, what string, i int, name string, err error) (out []host.ValidationError) {
	if err == nil {
		return nil
	}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		path := fmt.Sprintf("%s[%d].settings", list, i)
		out = append(out, host.ValidationError{Path: path, Msg: fmt.Sprintf("%s %q: %s", what, name, text)})
	}
	return out
}
