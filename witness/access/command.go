package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// The entries that change who may do what. By is the principal that asked, as
// the front end has checked it.
type (
	// SetPrincipal declares a principal, or changes everything of it but its
	// tokens. Base is the version that the author saw; zero means that there is
	// none yet. A new one may come with its first token: on a port in clear the
	// first principal of all could not come in otherwise.
	SetPrincipal struct {
		Principal   Principal `json:"principal"`
		BaseVersion uint64    `json:"base,omitempty"`
		Token       *Token    `json:"token,omitempty"`
		By          string    `json:"by"`
		Reason      string    `json:"reason,omitempty"`
	}
	// RemovePrincipal forgets a principal with its tokens.
	RemovePrincipal struct {
		Name   string `json:"name"`
		By     string `json:"by"`
		Reason string `json:"reason,omitempty"`
	}
	// AddToken gives a principal one more token.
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
	// BreakGlassCode opens the door once when nothing else does. Only its hash is kept.
	BreakGlassCode struct {
		ID   string `json:"id"`
		Hash string `json:"hash"` // SHA-256 of the whole code, in hexadecimal

		Accounts entry.Accounts `json:"accounts,omitempty"` // as in Token
	}
	// UseBreakGlassCode uses up a code. Token is the short session that it gives.
	UseBreakGlassCode struct {
		ID      string `json:"id"`
		Token   Token  `json:"token"`
		By      string `json:"by"` // the person, as they say
		Reason  string `json:"reason"`
		Witness string `json:"witness"`
		Address string `json:"address,omitempty"`
	}
	// ReviewAccess records that somebody has looked at what these principals may
	// do, and found it right.
	ReviewAccess struct {
		Principals []string `json:"principals"`
		By         string   `json:"by"`
		Reason     string   `json:"reason"`
	}
	// CloseClusterAccess ends the time in which the programs of a cluster need no
	// principal.
	CloseClusterAccess struct {
		Cluster string `json:"cluster"`
		By      string `json:"by"`
		Reason  string `json:"reason,omitempty"`
	}
	// ActivityReport has what one witness saw of logins and refusals within some
	// seconds. Number rises by one with each report of a witness since Boot, so
	// that one whose fate was not known can be proposed again and counts once.
	ActivityReport struct {
		Witness string         `json:"witness"`
		BootID  uint64         `json:"boot"`
		Seq     uint64         `json:"n"`
		Hour    int64          `json:"hour"` // Unix hour, by the clock of the witness
		Logins  []LoginRecord  `json:"logins,omitempty"`
		Denials []DenialRecord `json:"refused,omitempty"`
	}
	// LoginRecord is the first use of a principal, and token, within an hour.
	LoginRecord struct {
		Principal  string `json:"principal"`
		Token      string `json:"token,omitempty"`
		AuthMethod string `json:"how"` // certificate, token, oidc
		Address    string `json:"address,omitempty"`
	}
	// DenialRecord counts refusals of one kind. Addresses are those with the most;
	// Count has them all.
	DenialRecord struct {
		Kind      string         `json:"kind"`          // login, or access
		Principal string         `json:"who,omitempty"` // the principal, or the id of a token as it was shown
		Rule      string         `json:"rule,omitempty"`
		Reason    string         `json:"text,omitempty"` // of the first one
		Count     uint64         `json:"count"`
		Addresses []AddressCount `json:"addresses,omitempty"`
	}
	// AddressCount is how often something came from an address.
	AddressCount struct {
		Address string `json:"address"`
		Count   uint64 `json:"count"`
	}
)

// The kinds of refusal.
const (
	DenialLogin  = "login"  // nobody could be recognised
	DenialAccess = "access" // somebody known may not do that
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

// All but the report are attributable: their events name who asked, and a refusal
// is an event too.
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

func (c SetPrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.set-principal",
		"principal", c.Principal.Name, "roles", c.Principal.describe())
}

func (c RemovePrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.remove-principal", "principal", c.Name)
}

func (c AddToken) Requester() (by string, what message.Message) {
	return c.Token.CreatedBy, message.New("command.issue-token", "principal", c.Principal)
}

func (c RevokeToken) Requester() (by string, what message.Message) {
	return c.By, message.New("command.revoke-token", "token", c.ID)
}

func (c SetBreakGlassCodes) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass-codes")
}

func (c UseBreakGlassCode) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass")
}

func (c ReviewAccess) Requester() (by string, what message.Message) {
	return c.By, message.New("command.review-access")
}

func (c CloseClusterAccess) Requester() (by string, what message.Message) {
	return c.By, message.New("command.close-access", "cluster", c.Cluster)
}
