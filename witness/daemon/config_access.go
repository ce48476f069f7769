package daemon

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
)

// AccessConfig configures how this witness authenticates clients. Their permissions are stored in
// the Raft log, and are the same on all witnesses.
type AccessConfig struct {
	// RoleChecks determines who may query the role of a database member, as load balancers do: any
	// client ("public", the default), or only principals ("authenticated").
	RoleChecks string `yaml:"role_checks"`
	// RateLimit is how many requests per second one principal may send to this witness. The default
	// is 200.
	RateLimit float64     `yaml:"rate_limit"`
	OIDC      *OIDCConfig `yaml:"oidc"`
}

// OIDCConfig configures an OpenID Connect identity provider. All witnesses should use the same one.
type OIDCConfig struct {
	Issuer   string `yaml:"issuer"`    // The issuer URL, as it appears in the tokens.
	ClientID string `yaml:"client_id"` // The client ID for which tokens are issued.
	// ClientSecret is the secret of that client, if it has one. It is used for signing in to the
	// web UI.
	ClientSecret string `yaml:"client_secret"`
	// UsernameClaim is the claim that names a user. The default is email. The name is used only if
	// the identity provider has verified it.
	UsernameClaim string `yaml:"username_claim"`
	// GroupsClaim is the claim that lists the groups of a user. The default is groups.
	GroupsClaim string `yaml:"groups_claim"`
	// Roles maps each group to its roles, such as "operator site=north".
	Roles map[string][]string `yaml:"roles"`
}

// newOIDCProvider returns the configured identity provider, or nil if there is none. The error
// lists every invalid role and setting.
func (c *AccessConfig) newOIDCProvider() (*authn.Provider, error) {
	if c.OIDC == nil {
		return nil, nil
	}
	cfg := authn.ProviderConfig{
		Issuer:        c.OIDC.Issuer,
		ClientID:      c.OIDC.ClientID,
		ClientSecret:  c.OIDC.ClientSecret,
		UsernameClaim: c.OIDC.UsernameClaim,
		GroupsClaim:   c.OIDC.GroupsClaim,
		GroupRoles:    map[string][]access.Grant{},
	}
	var errs []error
	for group, roles := range c.OIDC.Roles {
		for _, text := range roles {
			g, err := access.ParseGrant(text)
			if err != nil {
				errs = append(errs, fmt.Errorf("access.oidc.roles.%s: %w", group, err))
			}
			cfg.GroupRoles[group] = append(cfg.GroupRoles[group], g)
		}
	}
	p, err := authn.NewProvider(cfg, nil)
	if err != nil {
		errs = append(errs, fmt.Errorf("access.%w", err))
	}
	return p, errors.Join(errs...)
}

// validate returns all validation errors of the access section, joined, or nil.
func (c *AccessConfig) validate() error {
	var errs []error
	if c.RoleChecks != "" && c.RoleChecks != "public" && c.RoleChecks != "authenticated" {
		errs = append(errs, fmt.Errorf("access.role_checks: %q must be `public` or `authenticated`", c.RoleChecks))
	}
	if c.RateLimit < 0 {
		errs = append(errs, errors.New("access.rate_limit: the value must not be negative"))
	}
	_, err := c.newOIDCProvider()
	return errors.Join(append(errs, err)...)
}
