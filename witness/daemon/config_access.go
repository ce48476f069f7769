package daemon

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
)

// AccessConfig is how this witness finds out who asks. What they may do stands in
// the log, the same on all witnesses.
type AccessConfig struct {
	// RoleChecks says who may ask for the role of a member, as load balancers do:
	// everybody (public, the default), or principals only (authenticated).
	RoleChecks string `yaml:"role_checks"`
	// RateLimit is how many requests a second one principal may send to this witness;
	// default 200.
	RateLimit float64     `yaml:"rate_limit"`
	OIDC      *OIDCConfig `yaml:"oidc"`
}

// OIDCConfig is an identity provider. Give all witnesses the same one.
type OIDCConfig struct {
	Issuer        string              `yaml:"issuer"`         // URL, as in its tokens
	ClientID      string              `yaml:"client_id"`      // the client id that tokens are made for
	ClientSecret  string              `yaml:"client_secret"`  // of that client, if it has one: for signing in to the page
	UsernameClaim string              `yaml:"username_claim"` // claim that names a person; default email; used only if verified
	GroupsClaim   string              `yaml:"groups_claim"`   // claim with their groups; default groups
	Roles         map[string][]string `yaml:"roles"`          // group → roles, such as "operator site=north"
}

// provider returns nil if there is none.
func (c *AccessConfig) provider() (*authn.Provider, error) {
	if c.OIDC == nil {
		return nil, nil
	}
	cfg := authn.ProviderConfig{Issuer: c.OIDC.Issuer, ClientID: c.OIDC.ClientID, ClientSecret: c.OIDC.ClientSecret, UsernameClaim: c.OIDC.UsernameClaim, GroupsClaim: c.OIDC.GroupsClaim, GroupRoles: map[string][]access.Grant{}}
	var faults []error
	for group, roles := range c.OIDC.Roles {
		for _, text := range roles {
			g, err := access.ParseGrant(text)
			if err != nil {
				faults = append(faults, fmt.Errorf("access.oidc.roles.%s: %w", group, err))
			}
			cfg.GroupRoles[group] = append(cfg.GroupRoles[group], g)
		}
	}
	p, err := authn.NewProvider(cfg, nil)
	if err != nil {
		faults = append(faults, fmt.Errorf("access.%w", err))
	}
	return p, errors.Join(faults...)
}

func (c *AccessConfig) validate() error {
	var faults []error
	if c.RoleChecks != "" && c.RoleChecks != "public" && c.RoleChecks != "authenticated" {
		faults = append(faults, fmt.Errorf("access.role_checks: %q must be `public` or `authenticated`", c.RoleChecks))
	}
	if c.RateLimit < 0 {
		faults = append(faults, errors.New("access.rate_limit: the value must not be negative"))
	}
	_, err := c.provider()
	return errors.Join(append(faults, err)...)
}
