package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// SecretSealer encrypts the secrets in a configuration before they are written to the Raft log.
type SecretSealer interface {
	// Seal returns a copy of a configuration without any plaintext secret. It returns a no-quorum
	// error while this witness has no data key.
	Seal(ctx context.Context, cfg *witness.Config) (*witness.Config, error)
	// Rotate creates a new data key and returns its version.
	Rotate(ctx context.Context, by string) (version uint64, err error)
}

type rotateInput struct {
	Body struct {
		By     string `json:"by,omitempty" maxLength:"200"`
		Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"reason for the audit log"`
	}
}

// rotateSecrets creates a new data key for the stored secrets, and returns their encryption status.
func (a *API) rotateSecrets(ctx context.Context, in *rotateInput) (api.SecretsBody, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := a.opts.Secrets.Rotate(ctx, resolveAuthor(ctx, in.Body.By, in.Body.Reason).by); err != nil {
		return api.SecretsBody{}, err
	}
	return a.getSecretsStatus(ctx, a.backend.State(), nil)
}

// getSecretsStatus lists the witnesses that have the newest data key. It also counts the secret
// settings that are unencrypted, encrypted with that key, or encrypted with an older key.
func (a *API) getSecretsStatus(_ context.Context, s *witness.State, _ *ReadInput) (api.SecretsBody, error) {
	out := api.SecretsBody{Meta: a.metaOf(s), Version: s.DataKeyVersion(), Witnesses: []string{}}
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

// sealSecrets returns cfg with its secrets encrypted for the Raft log. Without a SecretSealer, it
// returns cfg unchanged.
func (a *API) sealSecrets(ctx context.Context, cfg *witness.Config) (*witness.Config, error) {
	if a.opts.Secrets == nil {
		return cfg, nil
	}
	return a.opts.Secrets.Seal(ctx, cfg)
}
