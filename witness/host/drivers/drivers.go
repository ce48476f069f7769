// Package drivers lists all fence drivers and validates the driver settings in a configuration. A
// witness uses it to open devices. witnessctl uses it to reject an invalid configuration before it
// contacts a witness.
package drivers

import (
	"fmt"
	"maps"
	"strings"

	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/ceph"
	"github.com/quorate/quorate/fencing/gpio"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/fencing/manual"
	"github.com/quorate/quorate/fencing/pdu"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/relay"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/remote"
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

// All returns the fence drivers by name. node is the name of the local witness and lines gives
// access to its GPIO lines, because a GPIO relay belongs to one witness.
func All(node string, lines gpio.Lines) map[string]fence.Driver {
	all := map[string]fence.Driver{
		"agent": func(settings map[string]string) (fencing.Device, error) { return agent.Open(settings) },
		"ceph":  func(settings map[string]string) (fencing.Device, error) { return ceph.Open(settings) },
		"gpio": func(settings map[string]string) (fencing.Device, error) {
			return gpio.Open(settings, node, lines)
		},
		"ipmi":     func(settings map[string]string) (fencing.Device, error) { return ipmi.Open(settings) },
		"manual":   func(settings map[string]string) (fencing.Device, error) { return manual.Open(settings) },
		"pdu":      func(settings map[string]string) (fencing.Device, error) { return pdu.Open(settings) },
		"redfish":  func(settings map[string]string) (fencing.Device, error) { return redfish.Open(settings) },
		"relay":    func(settings map[string]string) (fencing.Device, error) { return relay.Open(settings) },
		"watchdog": func(settings map[string]string) (fencing.Device, error) { return watchdog.Open(settings) },

		"redfish-outlet": func(settings map[string]string) (fencing.Device, error) {
			return redfish.OpenOutlets(settings)
		},
	}
	for name := range vm.Parsers {
		all[name] = func(settings map[string]string) (fencing.Device, error) { return remote.Open(name, settings) }
	}
	return all
}

// OpenFinder returns a finder for the platform of a VM driver. The settings need only the
// platform's address and credentials. OpenFinder does not contact the platform, and the finder
// needs no closing. To refuse local addresses, search with a context from [fencing.WithRemoteOnly].
func OpenFinder(driver string, settings map[string]string) (fencing.VMFinder, error) {
	return remote.OpenFinder(driver, settings)
}

// ManifestChecks returns all checks that a configuration must pass. checkDevice must return every
// error in the settings of a fence device. [ValidateOffline] is an implementation that needs no
// witness.
func ManifestChecks(checkDevice func(host.Device) error) manifest.Checks {
	known := map[string]bool{}
	for name := range All("", nil) {
		known[name] = true
	}
	return manifest.Checks{
		Drivers: known, Records: view.ValidateRecords, Zones: view.Validate,
		Settings: func(cfg *witness.Config) (out []host.ValidationError) {
			for i, d := range cfg.Devices {
				out = append(out, toValidationErrors("devices", "device", i, d.Name, checkDevice(d))...)
			}
			for i, p := range cfg.Providers {
				if p.Driver != "" { // A missing driver is reported elsewhere.
					_, err := provider.Open(p.Driver, p.Settings, nil)
					out = append(out, toValidationErrors("providers", "provider", i, p.Name, err)...)
				}
			}
			for i, e := range cfg.Endpoints {
				if open := runner.Drivers[e.Driver]; open != nil { // An unknown driver is reported elsewhere.
					_, err := open(runner.Env{}, &e, markMaskedSecretSealed(e.Settings))
					out = append(out, toValidationErrors("endpoints", "endpoint", i, e.Name, err)...)
				}
			}
			for i, r := range cfg.Receivers {
				out = append(out, toValidationErrors("receivers", "receiver", i, r.Name,
					notify.ValidateReceiver(&r, manifest.SecretMask))...)
			}
			for i, c := range cfg.Checks {
				out = append(out, toValidationErrors("checks", "check", i, c.Name, check.Validate(&c))...)
			}
			out = append(out, alert.UnknownKinds(cfg.AlertConfig())...)
			return append(out, checkTimeZones(cfg)...)
		},
	}
}

// markMaskedSecretSealed returns settings in which a masked secret looks encrypted, so that the
// driver does not check its format. The argument is not modified.
func markMaskedSecretSealed(settings map[string]string) map[string]string {
	if settings["secret"] == manifest.SecretMask {
		settings = maps.Clone(settings)
		settings["secret"] = entry.SealedPrefix
	}
	return settings
}

// checkTimeZones returns an error for each window whose time zone this process does not know. The
// state machine cannot check that, because witnesses can have different time zone data.
func checkTimeZones(cfg *witness.Config) (out []host.ValidationError) {
	check := func(pathFormat string, index int, windows []string) {
		for i, text := range windows {
			if err := calendar.CheckZone(text); err != nil {
				out = append(out, host.ValidationError{
					Path: fmt.Sprintf(pathFormat+"[%d]", index, i),
					Msg:  err.Error(),
				})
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

// ValidateOffline returns every error in the settings of a device that can be found without a
// witness. It skips the files that a driver reads, because they are on the witnesses. It allows
// local addresses, because each witness has its own setting for those.
func ValidateOffline(d host.Device) error {
	d.Settings = options.WithoutFiles(d.Settings)
	return (&fence.Fencer{Drivers: All("", nil), AllowLocal: true}).CheckSettings(d)
}

// toValidationErrors returns one validation error for each line of err, because errors.Join puts
// each error on its own line. The errors refer to the settings of element i of the named
// configuration list.
func toValidationErrors(list, kind string, i int, name string, err error) (out []host.ValidationError) {
	if err == nil {
		return nil
	}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		path := fmt.Sprintf("%s[%d].settings", list, i)
		out = append(out, host.ValidationError{Path: path, Msg: fmt.Sprintf("%s %q: %s", kind, name, text)})
	}
	return out
}
