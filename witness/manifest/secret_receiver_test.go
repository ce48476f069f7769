package manifest_test

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/manifest"
)

func TestMaskedTokenIsNotSentToNewSecretURL(t *testing.T) {
	ntfy := func(address, token string) *witness.Config {
		return &witness.Config{
			Receivers: []alert.Receiver{
				{
					Name:     "phone",
					Driver:   alert.DriverNtfy,
					Settings: map[string]string{"secret": address, "token": token},
				},
			},
		}
	}
	for address, want := range map[string]int{manifest.SecretMask: 0, "https://elsewhere.example/ops": 1} {
		_, errs := manifest.RestoreMaskedSecrets(ntfy(address, manifest.SecretMask),
			ntfy("https://ntfy.example/ops", "tk_1"))
		must.Equal(t, len(errs), want, address)
	}
}
