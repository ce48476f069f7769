package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// SecretMask replaces a secret wherever a configuration is displayed.
const SecretMask = "********"

// RestoreMaskedSecrets returns a copy of next in which each masked secret has its value from
// current. A user can thus read, edit and apply a configuration without knowing its secrets.
//
// A mask is an error in an object that is new, or whose driver or non-secret settings have changed.
// Otherwise the stored secret could be sent to a destination that it was not meant for.
func RestoreMaskedSecrets(next, current *witness.Config) (*witness.Config, []host.ValidationError) {
	known := map[string]secretOwner{}
	for _, owner := range listSecretOwners(current) {
		known[owner.scope] = owner
	}
	var errs []host.ValidationError
	restored := map[string]map[string]string{}
	for _, owner := range listSecretOwners(next) {
		settings, found := owner.restoreSecrets(known[owner.scope])
		restored[owner.scope] = settings
		errs = append(errs, found...)
	}
	out := next.WithSettings(func(scope string, settings map[string]string) map[string]string {
		if settings == nil {
			return nil
		}
		return restored[scope]
	})
	return &out, errs
}

// secretOwner is a configuration object whose settings may contain secrets.
type secretOwner struct {
	scope    string // scope identifies the object across configurations.
	path     string // path locates the object in its configuration.
	label    string // label names the object in error messages.
	driver   string // driver also includes the cluster for endpoints and checks.
	settings map[string]string
}

// listSecretOwners returns all objects of cfg whose settings may contain secrets.
func listSecretOwners(cfg *witness.Config) (out []secretOwner) {
	for i, device := range cfg.Devices {
		out = append(out, secretOwner{
			scope:    device.Name,
			path:     fmt.Sprintf("devices[%d]", i),
			label:    fmt.Sprintf("device %q", device.Name),
			driver:   device.Driver,
			settings: device.Settings,
		})
	}
	for i, provider := range cfg.Providers {
		out = append(out, secretOwner{
			scope:    provider.SecretScope(),
			path:     fmt.Sprintf("providers[%d]", i),
			label:    fmt.Sprintf("provider %q", provider.Name),
			driver:   provider.Driver,
			settings: provider.Settings,
		})
	}
	// The password of an endpoint is sent to the members of its cluster, so a change of the cluster
	// counts as a change of the driver.
	for i, endpoint := range cfg.Endpoints {
		out = append(out, secretOwner{
			scope:    endpoint.SecretScope(),
			path:     fmt.Sprintf("endpoints[%d]", i),
			label:    fmt.Sprintf("endpoint %q", endpoint.Name),
			driver:   endpoint.Driver + " " + endpoint.Cluster,
			settings: endpoint.Settings,
		})
	}
	for i, receiver := range cfg.Receivers {
		out = append(out, secretOwner{
			scope:    receiver.SecretScope(),
			path:     fmt.Sprintf("receivers[%d]", i),
			label:    fmt.Sprintf("receiver %q", receiver.Name),
			driver:   receiver.Driver,
			settings: receiver.Settings,
		})
	}
	for i, check := range cfg.Checks {
		out = append(out, secretOwner{
			scope:    check.SecretScope(),
			path:     fmt.Sprintf("checks[%d]", i),
			label:    fmt.Sprintf("check %q", check.Name),
			driver:   check.Driver + " " + check.Cluster,
			settings: check.Settings,
		})
	}
	// The receiver of a TCP MD5 signature can test guesses of the password, so a change of a router's
	// addresses counts as a change of the driver.
	for i, router := range cfg.Routers {
		out = append(out, secretOwner{
			scope:    router.SecretScope(),
			path:     fmt.Sprintf("routers[%d]", i),
			label:    fmt.Sprintf("router %q", router.Name),
			driver:   strings.Join(router.Addresses, " "),
			settings: router.Settings,
		})
	}
	return out
}

// restoreSecrets returns a copy of the settings in which each mask is replaced with the secret from
// old. A setting is omitted and reported as an error if its value is already encrypted, or if it is
// masked but the old secret is missing or would be sent to another destination.
func (s secretOwner) restoreSecrets(old secretOwner) (map[string]string, []host.ValidationError) {
	settings := make(map[string]string, len(s.settings))
	var errs []host.ValidationError
	for key, value := range s.settings {
		if entry.IsSealed(value) {
			errs = append(errs, host.ValidationError{
				Path: fmt.Sprintf("%s.settings.%s", s.path, key),
				Msg: fmt.Sprintf("the value of `%s` looks like a secret that Quorate has already encrypted. Enter "+
					"the unencrypted secret. To keep the stored secret instead, enter %s",
					key, SecretMask),
			})
			continue
		}
		if value == SecretMask && entry.IsSecretSetting(key) {
			if old.settings[key] == "" || !hasSameDestination(old, s) {
				errs = append(errs, host.ValidationError{
					Path: fmt.Sprintf("%s.settings.%s", s.path, key),
					Msg: fmt.Sprintf("%s needs the real value of `%s` instead of the placeholder %s. Either no "+
						"secret is stored yet, or you changed another of its settings",
						s.label, key, SecretMask),
				})
				continue
			}
			value = old.settings[key]
		}
		settings[key] = value
	}
	return settings, errs
}

// hasSameDestination reports whether the secrets of a may be reused for b. Both must have the same
// driver and the same non-secret settings, and b must not supply a secret that is itself an
// address.
func hasSameDestination(a, b secretOwner) bool {
	for _, k := range slices.AppendSeq(slices.Collect(maps.Keys(a.settings)), maps.Keys(b.settings)) {
		if !entry.IsSecretSetting(k) && a.settings[k] != b.settings[k] {
			return false
		}
	}
	// For ntfy, the setting "secret" is the URL, so a new value would redirect the other secrets.
	secret := b.settings["secret"]
	hasNewSecretURL := b.driver == alert.DriverNtfy && secret != "" && secret != SecretMask
	return a.driver == b.driver && !hasNewSecretURL
}
