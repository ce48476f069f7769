package secret_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// TestRedacted checks that the secrets of devices and fence agents are masked, and nothing else.
func TestRedacted(t *testing.T) {
	t.Parallel()
	settings := map[string]string{
		"password":                "s",
		"auth_password":           "s",
		"community":               "s",
		"option.passwd":           "s",
		"option.Secret_Key":       "s",
		"option.snmp_priv_passwd": "s",
		"url":                     "u",
		"option.ip":               "u",
		"option.username":         "u",
		"user":                    "u",
	}
	c := witness.Config{Devices: []host.Device{{Name: "d", Settings: settings}}}
	for key, value := range c.Redacted().Devices[0].Settings {
		if masked := settings[key] == "s"; masked != (value == "********") {
			t.Errorf("%s is shown as %q", key, value)
		}
	}
	c.Providers = []zone.Provider{{Name: "d", Settings: settings}}
	if got := c.Redacted().Providers[0].Settings; got["password"] != "********" || got["url"] != "u" {
		t.Errorf("a provider is shown with %v", got)
	}
	if settings["password"] != "s" {
		t.Error("the original was changed")
	}
}

// TestDataKeysAreBounded checks that repeated rotations without resealing do not fill the state.
func TestDataKeysAreBounded(t *testing.T) {
	l := memlog.NewEmpty(t)
	l.MustApply(membership.NodeKey{Node: "w1", PublicKey: "p"})
	for range 100 {
		newKey := secret.DataKey{
			Version: l.State().DataKeyVersion() + 1,
			Wrapped: []secret.WrappedKey{{Node: "w1", Key: "b"}},
		}
		if err := l.Do(newKey).Err; err != nil && err.Code != entry.CodeExhausted {
			t.Fatal(err)
		}
	}
	if n := len(l.State().DataKeys()); n > 20 || l.State().WrappedKey(l.State().DataKeyVersion(), "w1") != "b" {
		t.Errorf("%d data keys are kept, or the newest is not found", n)
	}
	l.MustApply(witness.Configure{})
	if len(l.State().DataKeys()) != 1 {
		t.Errorf("%d data keys after a configuration that needs none of the old ones", len(l.State().DataKeys()))
	}
}
