package entry

import (
	"slices"
	"strings"
)

// Accounts is a set of identity provider accounts and of issuers of credentials, sorted and separated
// by spaces. Package access defines its elements. It is a string so that the structs that contain it
// stay comparable.
type Accounts string

// List returns the elements of the set.
func (a Accounts) List() []string { return strings.Fields(string(a)) }

// With returns the union of the set and the given accounts.
func (a Accounts) With(more ...string) Accounts {
	all := strings.Fields(string(a) + " " + strings.Join(more, " "))
	slices.Sort(all)
	return Accounts(strings.Join(slices.Compact(all), " "))
}

// Actor is one side of the two-person rule: the author of a request, or an approver.
type Actor struct {
	Principal  string   // The authenticated principal.
	OnBehalfOf string   // The user for whom a service account claims to act.
	Accounts   Accounts // The accounts that could have used the actor's credential.
}
