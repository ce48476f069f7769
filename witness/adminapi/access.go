package adminapi

import (
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// SessionBody describes the user of a browser session, and the permissions and sign-in methods that
// the web UI may offer.
type SessionBody struct {
	api.Meta
	AccessControlDisabled bool      `json:"access_control_disabled" doc:"true if access control is disabled, so that any client has all permissions"`
	Name                  string    `json:"name" doc:"the name of the user or service account; empty if the browser is not signed in"`
	Kind                  string    `json:"kind,omitempty"`
	AuthMethod            string    `json:"auth_method,omitempty"`
	Until                 time.Time `json:"until,omitzero" doc:"when the session expires"`
	// CSRF is the value of the Quorate-CSRF header, which a browser must send with every method
	// except GET.
	CSRF        string          `json:"csrf"`
	AuthMethods api.AuthMethods `json:"auth_methods"`
	// Permissions lists, for each permission that the user has, the clusters to which it applies,
	// or * for all.
	Permissions map[access.Permission][]string `json:"permissions"`
}
