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
		Principal Principal `json:"principal"`
		Base      uint64    `json:"base,omitempty"`
		Token     *Token    `json:"token,omitempty"`
		By        string    `json:"by"`
		Reason    string    `json:"reason,omitempty"`
	}
	// DropPrincipal forgets a principal with its tokens.
	DropPrincipal struct {
		Name   string `json:"name"`
		By     string `json:"by"`
		Reason string `json:"reason,omitempty"`
	}
	// AddToken gives a principal one more token.
	AddToken struct {
		Principal string `json:"principal"`
		Token     Token  `json:"token"`
	}
	// DropToken revokes a token.
	DropToken struct {
		ID     string `json:"id"`
		By     string `json:"by"`
		Reason string `json:"reason,omitempty"`
	}
	// SetBreakGlass replaces all break-glass codes.
	SetBreakGlass struct {
		Codes []BreakGlassCode `json:"codes"`
		By    string           `json:"by"`
	}
	// BreakGlassCode opens the door once when nothing else does. Only its hash is kept.
	BreakGlassCode struct {
		ID   string `json:"id"`
		Hash string `json:"hash"` // SHA-256 of the whole code, in hexadecimal

		Accounts entry.Accounts `json:"accounts,omitempty"` // as in Token
	}
	// UseBreakGlass uses up a code. Token is the short session that it gives.
	UseBreakGlass struct {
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
	// CloseCluster ends the time in which the programs of a cluster need no
	// principal.
	CloseCluster struct {
		Cluster string `json:"cluster"`
		By      string `json:"by"`
		Reason  string `json:"reason,omitempty"`
	}
	// AccessReport has what one witness saw of logins and refusals within some
	// seconds. Number rises by one with each report of a witness since Boot, so
	// that one whose fate was not known can be proposed again and counts once.
	AccessReport struct {
		Witness string          `json:"witness"`
		Boot    uint64          `json:"boot"`
		Number  uint64          `json:"n"`
		Hour    int64           `json:"hour"` // Unix hour, by the clock of the witness
		Logins  []AccessLogin   `json:"logins,omitempty"`
		Refused []AccessRefusal `json:"refused,omitempty"`
	}
	// AccessLogin is the first use of a principal, and token, within an hour.
	AccessLogin struct {
		Principal string `json:"principal"`
		Token     string `json:"token,omitempty"`
		How       string `json:"how"` // certificate, token, oidc
		Address   string `json:"address,omitempty"`
	}
	// AccessRefusal counts refusals of one kind. Addresses are those with the most;
	// Count has them all.
	AccessRefusal struct {
		Kind      string         `json:"kind"`          // login, or access
		Who       string         `json:"who,omitempty"` // the principal, or the id of a token as it was shown
		Rule      string         `json:"rule,omitempty"`
		Text      string         `json:"text,omitempty"` // of the first one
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
	RefusedLogin  = "login"  // nobody could be recognised
	RefusedAccess = "access" // somebody known may not do that
)

func (SetPrincipal) CommandName() string  { return "set-principal" }
func (DropPrincipal) CommandName() string { return "drop-principal" }
func (AddToken) CommandName() string      { return "add-token" }
func (DropToken) CommandName() string     { return "drop-token" }
func (SetBreakGlass) CommandName() string { return "set-glass" }
func (UseBreakGlass) CommandName() string { return "use-glass" }
func (ReviewAccess) CommandName() string  { return "review-access" }
func (CloseCluster) CommandName() string  { return "close-cluster" }
func (AccessReport) CommandName() string  { return "access-report" }

// All but the report are attributable: their events name who asked, and a refusal
// is an event too.
var (
	_ entry.Attributable = SetPrincipal{}
	_ entry.Attributable = DropPrincipal{}
	_ entry.Attributable = AddToken{}
	_ entry.Attributable = DropToken{}
	_ entry.Attributable = SetBreakGlass{}
	_ entry.Attributable = UseBreakGlass{}
	_ entry.Attributable = ReviewAccess{}
	_ entry.Attributable = CloseCluster{}
)

func (c SetPrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.set-principal",
		"principal", c.Principal.Name, "roles", c.Principal.describe())
}

func (c DropPrincipal) Requester() (by string, what message.Message) {
	return c.By, message.New("command.remove-principal", "principal", c.Name)
}

func (c AddToken) Requester() (by string, what message.Message) {
	return c.Token.By, message.New("command.issue-token", "principal", c.Principal)
}

func (c DropToken) Requester() (by string, what message.Message) {
	return c.By, message.New("command.revoke-token", "token", c.ID)
}

func (c SetBreakGlass) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass-codes")
}

func (c UseBreakGlass) Requester() (by string, what message.Message) {
	return c.By, message.New("command.break-glass")
}

func (c ReviewAccess) Requester() (by string, what message.Message) {
	return c.By, message.New("command.review-access")
}

func (c CloseCluster) Requester() (by string, what message.Message) {
	return c.By, message.New("command.close-access", "cluster", c.Cluster)
}
