package manifest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// SecretMask stands for a secret wherever a configuration is shown.
const SecretMask = "********"

// RestoreMaskedSecrets returns a copy of next in which a masked secret has the value
// that it has in current, so that a configuration can be read, edited and put
// back by somebody who does not know the secrets. A mask is a fault on a
// device or provider that is new, or whose driver or other settings change: the
// old secret would go to a place that nobody chose for it.
func RestoreMaskedSecrets(next, current *witness.Config) (*witness.Config, []host.ValidationError) {
	known := map[string]secretive{}
	for _, k := range secretives(current) {
		known[k.place] = k
	}
	var faults []host.ValidationError
	kept := map[string]map[string]string{}
	for _, k := range secretives(next) {
		settings, found := k.keep(known[k.place])
		kept[k.place], faults = settings, append(faults, found...)
	}
	out := next.WithSettings(func(place string, settings map[string]string) map[string]string {
		if settings == nil {
			return nil
		}
		return kept[place]
	})
	return &out, faults
}

// secretive is something whose settings may have secrets.
type secretive struct {
	place, path, what, driver string
	settings                  map[string]string
}

func secretives(cfg *witness.Config) (out []secretive) {
	for i, d := range cfg.Devices {
		out = append(out, secretive{d.Name, fmt.Sprintf("devices[%d]", i), fmt.Sprintf("device %q", d.Name), d.Driver, d.Settings})
	}
	for i, p := range cfg.Providers {
		out = append(out, secretive{p.SecretScope(), fmt.Sprintf("providers[%d]", i), fmt.Sprintf("provider %q", p.Name), p.Driver, p.Settings})
	}
	for i, e := range cfg.Endpoints { // its password goes to the members of its cluster
		out = append(out, secretive{e.SecretScope(), fmt.Sprintf("endpoints[%d]", i), fmt.Sprintf("endpoint %q", e.Name), e.Driver + " " + e.Cluster, e.Settings})
	}
	for i, r := range cfg.Receivers {
		out = append(out, secretive{r.SecretScope(), fmt.Sprintf("receivers[%d]", i), fmt.Sprintf("receiver %q", r.Name), r.Driver, r.Settings})
	}
	for i, c := range cfg.Checks {
		out = append(out, secretive{c.SecretScope(), fmt.Sprintf("checks[%d]", i), fmt.Sprintf("check %q", c.Name), c.Driver + " " + c.Cluster, c.Settings})
	}
	return out
}

// keep returns the settings with the secrets of old for their masks.
func (s secretive) keep(old secretive) (map[string]string, []host.ValidationError) {
	settings := make(map[string]string, len(s.settings))
	var faults []host.ValidationError
	for k, v := range s.settings {
		if entry.IsSealed(v) {
			faults = append(faults, host.ValidationError{
				Path: fmt.Sprintf("%s.settings.%s", s.path, k),
				Msg: fmt.Sprintf("the value of `%s` looks like an encrypted secret from a witness. "+
					"Enter the unencrypted secret, or %s to keep the current secret", k, SecretMask),
			})
			continue
		}
		if v == SecretMask && entry.IsSecretSetting(k) {
			if old.settings[k] == "" || !sameOpenly(old, s) {
				faults = append(faults, host.ValidationError{
					Path: fmt.Sprintf("%s.settings.%s", s.path, k),
					Msg: fmt.Sprintf("%s is new or has changed, so you must provide its `%s` setting. "+
						"The placeholder %s means the stored secret, which cannot be reused with new or changed settings", s.what, k, SecretMask),
				})
				continue
			}
			v = old.settings[k]
		}
		settings[k] = v
	}
	return settings, faults
}

// sameOpenly says whether two of them agree in all but their secrets, and b names no secret address.
func sameOpenly(a, b secretive) bool {
	for _, k := range slices.AppendSeq(slices.Collect(maps.Keys(a.settings)), maps.Keys(b.settings)) {
		if !entry.IsSecretSetting(k) && a.settings[k] != b.settings[k] {
			return false
		}
	}
	moved := b.driver == alert.DriverNtfy && b.settings["secret"] != "" && b.settings["secret"] != SecretMask // there it is the URL
	return a.driver == b.driver && !moved
}
