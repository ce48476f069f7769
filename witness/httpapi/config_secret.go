package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// SecretSealer seals the secrets of devices before they get into the log.
type SecretSealer interface {
	// Seal returns a copy of a configuration without any secret in clear; it
	// returns a no-quorum error while this witness has no key.
	Seal(ctx context.Context, cfg *witness.Config) (*witness.Config, error)
	// Rotate makes a new data key and returns its version.
	Rotate(ctx context.Context, by string) (version uint64, err error)
}

type rotateInput struct {
	Body struct {
		By     string `json:"by,omitempty" maxLength:"200"`
		Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"reason for the audit log"`
	}
}

func (a *API) rotateSecrets(ctx context.Context, in *rotateInput) (api.SecretsBody, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	if _, err := a.opts.Secrets.Rotate(ctx, sign(ctx, in.Body.By, in.Body.Reason).by); err != nil {
		return api.SecretsBody{}, err
	}
	return a.secrets(ctx, a.b.State(), nil)
}

func (a *API) secrets(_ context.Context, s *witness.State, _ *ReadInput) (api.SecretsBody, error) {
	out := api.SecretsBody{Meta: a.meta(s), Version: s.DataKeyVersion(), Witnesses: []string{}}
	if keys := s.DataKeys(); len(keys) > 0 {
		for _, b := range keys[len(keys)-1].Wrapped {
			out.Witnesses = append(out.Witnesses, b.Node)
		}
	}
	for _, settings := range s.Config.Settings() {
		for name, value := range settings {
			switch {
			case !entry.IsSecretSetting(name) || value == "":
			case !entry.IsSealed(value):
				out.Unencrypted++
			case entry.SealedVersion(value) == out.Version:
				out.Encrypted++
			default:
				out.EncryptedWithOldKey++
			}
		}
	}
	return out, nil
}

// seal returns a configuration as it may be put into the log.
func (a *API) seal(ctx context.Context, cfg *witness.Config) (*witness.Config, error) {
	if a.opts.Secrets == nil {
		return cfg, nil
	}
	return a.opts.Secrets.Seal(ctx, cfg)
}
