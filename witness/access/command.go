package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// These are the Raft log commands for access control. Unless noted otherwise, By is the principal
// that sent the request, as authenticated by the front end.
type (
	// SetPrincipal creates a principal, or changes everything about it except its tokens.
	// BaseVersion is the version that the author saw, or zero for a new principal. A new principal
	// may come with its first token. Without that token, the first principal could not authenticate
	// on an unencrypted port.
	SetPrincipal struct {
		Principal   Principal `json:"principal"`
		BaseVersion uint64    `json:"base,omitempty"`
		Token       *Token    `json:"token,omitempty"`
		By          string    `json:"by"`
		Reason      string    `json:"reason,omitempty"`
	}
	// RemovePrincipal removes a principal and its tokens.
	RemovePrincipal struct {
		Name   string `json:"name"`
		By     string `json:"by"`
		Reason string `json:"reason,omitempty"`
	}
	// AddToken adds a token to a principal.
	AddToken struct {
		Principal string `json:"principal"`
		Token     Token  `json:"token"`
	}
	// RevokeToken revokes a token.
	RevokeToken struct {
		ID     string `json:"id"`
		By     string `json:"by"`
		Reason string `json:"reason,omitempty"`
	}
	// SetBreakGlassCodes replaces all break-glass codes.
	SetBreakGlassCodes struct {
		Codes []BreakGlassCode `json:"codes"`
		By    string           `json:"by"`
	}
	// BreakGlassCode is a single-use secret that gives temporary admin access when no other way to
	// sign in works. Only its hash is stored.
	BreakGlassCode struct {
		ID string `json:"id"`
		// Hash is the SHA-256 of the whole code, in hexadecimal.
		Hash string `json:"hash"`

		Accounts entry.Accounts `json:"accounts,omitempty"` // see Token.Accounts
	}
	// UseBreakGlassCode consumes a break-glass code. Token is the short-lived credential that the
	// user gets in return.
	UseBreakGlassCode struct {
		ID    string `json:"id"`
		Token Token  `json:"token"`
		// By is the unverified name that the user gave.
		By      string `json:"by"`
		Reason  string `json:"reason"`
		Witness string `json:"witness"`
		Address string `json:"address,omitempty"`
	}
	// ReviewAccess records that a reviewer has checked the permissions of these principals and
	// confirmed them.
	ReviewAccess struct {
		Principals []string `json:"principals"`
		By         string   `json:"by"`
		Reason     string   `json:"reason"`
	}
	// CloseClusterAccess ends a cluster's exemption from access control, so that its clients need
	// credentials.
	CloseClusterAccess struct {
		Cluster string `json:"cluster"`
		By      string `json:"by"`
		Reason  string `json:"reason,omitempty"`
	}
	// ActivityReport holds the logins and denials that one witness saw within a few seconds. BootID
	// identifies one run of the witness, and Seq increases by one with each report of that run. A
	// report whose outcome is unknown can therefore be proposed again, and still counts once.
	ActivityReport struct {
		Witness string `json:"witness"`
		BootID  uint64 `json:"boot"`
		Seq     uint64 `json:"n"`
		// Hour counts the hours since the Unix epoch, by the clock of the witness.
		Hour    int64          `json:"hour"`
		Logins  []LoginRecord  `json:"logins,omitempty"`
		Denials []DenialRecord `json:"refused,omitempty"`
	}
	// LoginRecord is the first login of a principal, or of one of its tokens, within an hour.
	LoginRecord struct {
		Principal  string `json:"principal"`
		Token      string `json:"token,omitempty"`
		AuthMethod string `json:"how"` // certificate, token, oidc
		Address    string `json:"address,omitempty"`
	}
	// DenialRecord counts the denials that have the same kind, principal and rule. Addresses lists
	// only the most frequent source addresses, whereas Count includes all denials.
	DenialRecord struct {
		Kind string `json:"kind"` // DenialLogin or DenialAccess
		// Principal is the name of the principal, or the ID of the presented token.
		Principal string `json:"who,omitempty"`
		Rule      string `json:"rule,omitempty"`
		// Reason is the reason for the first denial.
		Reason    string         `json:"text,omitempty"`
		Count     uint64         `json:"count"`
		Addresses []AddressCount `json:"addresses,omitempty"`
	}
	// AddressCount is the number of denials for one source address.
	AddressCount struct {
		Address string `json:"address"`
		Count   uint64 `json:"count"`
	}
)

// These are the values of [DenialRecord.Kind].
const (
	DenialLogin  = "login"  // The caller could not be authenticated.
	DenialAccess = "access" // The authenticated caller lacks the permission.
)

func (SetPrincipal) CommandName() string       { return "set-principal" }
func (RemovePrincipal) CommandName() string    { return "drop-principal" }
func (AddToken) CommandName() string           { return "add-token" }
func (RevokeToken) CommandName() string        { return "drop-token" }
func (SetBreakGlassCodes) CommandName() string { return "set-glass" }
func (UseBreakGlassCode) CommandName() string  { return "use-glass" }
func (ReviewAccess) CommandName() string       { return "review-access" }
func (CloseClusterAccess) CommandName() string { return "close-cluster" }
func (ActivityReport) CommandName() string     { return "access-report" }

// These commands implement [entry.Attributable]: their events name the requester, and their
// rejection is recorded as an event too. ActivityReport does not implement it.
var (
	_ entry.Attributable = SetPrincipal{}
	_ entry.Attributable = RemovePrincipal{}
	_ entry.Attributable = AddToken{}
	_ entry.Attributable = RevokeToken{}
	_ entry.Attributable = SetBreakGlassCodes{}
	_ entry.Attributable = UseBreakGlassCode{}
	_ entry.Attributable = ReviewAccess{}
	_ entry.Attributable = CloseClusterAccess{}
)

// Requester returns the author and a description of the command, for events.
func (c SetPrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.set-principal",
		"principal", c.Principal.Name, "roles", c.Principal.describeRoles())
}

// Requester returns the author and a description of the command, for events.
func (c RemovePrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.remove-principal", "principal", c.Name)
}

// Requester returns the author and a description of the command, for events.
func (c AddToken) Requester() (by string, what message.Message) {
	return c.Token.CreatedBy, message.New("command.issue-token", "principal", c.Principal)
}

// Requester returns the author and a description of the command, for events.
func (c RevokeToken) Requester() (by string, what message.Message) {
	return c.By, message.New("command.revoke-token", "token", c.ID)
}

// Requester returns the author and a description of the command, for events.
func (c SetBreakGlassCodes) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass-codes")
}

// Requester returns the author and a description of the command, for events.
func (c UseBreakGlassCode) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass")
}

// Requester returns the author and a description of the command, for events.
func (c ReviewAccess) Requester() (by string, what message.Message) {
	return c.By, message.New("command.review-access")
}

// Requester returns the author and a description of the command, for events.
func (c CloseClusterAccess) Requester() (by string, what message.Message) {
	return c.By, message.New("command.close-access", "cluster", c.Cluster)
}
