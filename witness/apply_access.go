package witness

import (
	"fmt"
	"slices"
	"strings"
)

// Limits of what is kept about access.
const (
	maxPrincipals = 25000 // one for each cluster that may be declared, and people
	maxTokens     = 50    // of one principal
	maxGrants     = 100
	maxAliases    = 20 // certificates or logins of one principal
	maxGlass      = 50
	maxAccessText = 500
	maxReported   = 100 // items of a report
	glassSessions = 10  // that are remembered
)

func (a *applier) access(cmd Command) {
	var err *Error
	switch c := cmd.(type) {
	case SetPrincipal:
		err = a.setPrincipal(c)
	case DropPrincipal:
		err = a.dropPrincipal(c)
	case AddToken:
		err = a.addToken(c)
	case DropToken:
		err = a.dropToken(c)
	case SetGlass:
		err = a.setGlass(c)
	case UseGlass:
		err = a.useGlass(c)
	case ReviewAccess:
		err = a.reviewAccess(c)
	case CloseCluster:
		err = a.closeCluster(c)
	case AccessReport:
		a.accessReport(c)
	}
	a.res.Err = err
}

func (a *applier) setPrincipal(c SetPrincipal) *Error {
	p, old := c.Principal, a.s.Principal(c.Principal.Name)
	if err := a.s.checkPrincipal(&p); err != nil {
		return err
	}
	switch {
	case old == nil && c.Base != 0:
		return errorf(CodeConflict, "principal %s is gone", p.Name)
	case old != nil && c.Base != old.Version:
		return errorf(CodeConflict, "principal %s has changed meanwhile: look again", p.Name)
	case old == nil && a.s.principals.Len() >= maxPrincipals:
		return errorf(CodeExhausted, "there are %d principals already", maxPrincipals)
	}
	first := !a.s.HasPrincipals()
	p.Version, p.Made, p.Tokens, p.Used, p.Reviewed, p.Reviewer = a.e.Index, a.s.Wall, nil, 0, 0, ""
	if c.Token != nil && old == nil {
		if err := a.s.checkToken(c.Token); err != nil {
			return err
		}
		t := *c.Token
		t.Made, t.Used = a.s.Wall, 0
		p.Tokens = []Token{t}
	}
	what := "is declared and"
	if old != nil {
		p.Made, p.Tokens, p.Used, p.Reviewed, p.Reviewer = old.Made, old.Tokens, old.Used, old.Reviewed, old.Reviewer
		what = "had " + old.describe() + " and now"
	}
	if err := a.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	a.res.ID = a.e.Index
	a.event(Event{Kind: "principal", Level: LevelWarn, Text: fmt.Sprintf("%s %s has %s, by %s%s", p.Name, what, p.describe(), orUnknown(c.By), a.because(c.Reason))})
	if first {
		a.firstPrincipal()
	}
	return nil
}

// firstPrincipal keeps the clusters that run open: they were told of no
// principal, and to refuse their programs now would take every database down.
func (a *applier) firstPrincipal() {
	var open []string
	for name := range a.s.clusters.All() {
		open = append(open, name)
	}
	for _, u := range a.s.Undeclared() {
		if spec := (&ClusterSpec{Name: u.Scope}); u.keeps(spec.Prefix()) && !slices.Contains(open, u.Scope) {
			open = append(open, u.Scope) // KeysOf opens the keys of this name
		}
	}
	a.s.openClusters = open
	if len(open) > 0 {
		a.event(Event{Kind: "access-open", Level: LevelWarn, Text: fmt.Sprintf(
			"from now on every request needs a principal, but for the programs of %s: give them theirs, then close each cluster with `witnessctl access close`", some(open, 10))})
	}
}

// putPrincipal replaces a principal, or drops it if p is nil. The last admin
// stays: nobody could undo it.
func (a *applier) putPrincipal(name string, p *Principal) *Error {
	next := *a.s
	next.storePrincipal(name, p)
	if next.known.admins == 0 && !a.s.HasPrincipals() {
		return refusedf("access.last-admin", "the first principal has to be an admin: from then on nobody else could declare one")
	}
	if next.known.admins == 0 {
		return refusedf("access.last-admin", "without %s nobody would be left who may do everything: declare another admin first", name)
	}
	a.s.principals, a.s.known = next.principals, next.known
	return nil
}

func (a *applier) dropPrincipal(c DropPrincipal) *Error {
	if a.s.Principal(c.Name) == nil {
		return errorf(CodeNotFound, "there is no principal %q; `witnessctl access list` shows them", c.Name)
	}
	for name, p := range a.s.Principals() {
		if p.Owner == c.Name {
			return refusedf("access.owner", "%s answers for %s: give that another owner first", c.Name, name)
		}
	}
	if err := a.putPrincipal(c.Name, nil); err != nil {
		return err
	}
	a.event(Event{Kind: "principal-dropped", Level: LevelWarn, Text: fmt.Sprintf("%s is no principal any more, by %s%s", c.Name, orUnknown(c.By), a.because(c.Reason))})
	return nil
}

func (a *applier) addToken(c AddToken) *Error {
	old := a.s.Principal(c.Principal)
	if old == nil || c.Principal == BreakGlassName {
		return errorf(CodeNotFound, "there is no principal %q; `witnessctl access list` shows them", c.Principal)
	}
	if err := a.s.checkToken(&c.Token); err != nil {
		return err
	}
	if len(old.Tokens) >= maxTokens {
		return errorf(CodeExhausted, "%s has %d tokens already: revoke some", old.Name, maxTokens)
	}
	p := *old
	c.Token.Made, c.Token.Used = a.s.Wall, 0
	p.Tokens = append(slices.Clone(old.Tokens), c.Token)
	if err := a.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	text := fmt.Sprintf("%s is given token %s by %s", p.Name, c.Token.ID, orUnknown(c.Token.By))
	if len(c.Token.Roles) > 0 {
		text += ", for " + listGrants(c.Token.Roles) + " only"
	}
	a.event(Event{Kind: "token", Level: LevelWarn, Text: text + a.because(c.Token.Text)})
	return nil
}

func (a *applier) dropToken(c DropToken) *Error {
	old, _ := a.s.PrincipalOfToken(c.ID)
	if old == nil {
		return errorf(CodeNotFound, "there is no token %q; `witnessctl token list` shows them", c.ID)
	}
	p := *old
	p.Tokens = slices.DeleteFunc(slices.Clone(old.Tokens), func(t Token) bool { return t.ID == c.ID })
	if err := a.putPrincipal(p.Name, &p); err != nil {
		return err
	}
	a.event(Event{Kind: "token-revoked", Level: LevelWarn, Text: fmt.Sprintf("token %s of %s is revoked by %s%s", c.ID, p.Name, orUnknown(c.By), a.because(c.Reason))})
	return nil
}

func (a *applier) reviewAccess(c ReviewAccess) *Error {
	if len(c.Principals) == 0 || len(c.Principals) > maxPrincipals || c.By == "" || len(c.By)+len(c.Reason) > maxAccessText {
		return errorf(CodeInvalid, "a review names the principals, who has looked, and what they found")
	}
	for _, name := range c.Principals {
		if a.s.Principal(name) == nil {
			return errorf(CodeNotFound, "there is no principal %q, or not any more: look again", name)
		}
	}
	for _, name := range c.Principals {
		p := *a.s.Principal(name)
		p.Reviewed, p.Reviewer = a.s.Wall, c.By
		a.s.principals = a.s.principals.Set(name, &p)
	}
	a.event(Event{Kind: "access-review", Text: fmt.Sprintf("%s certifies what %s may do%s", c.By, some(c.Principals, 10), a.because(c.Reason))})
	return nil
}

func (a *applier) closeCluster(c CloseCluster) *Error {
	i := slices.Index(a.s.openClusters, c.Cluster)
	if i < 0 {
		return errorf(CodeNotFound, "cluster %q is not open to programs without a principal", c.Cluster)
	}
	a.s.openClusters = slices.Delete(slices.Clone(a.s.openClusters), i, i+1)
	a.event(Event{Kind: "access-closed", Level: LevelWarn, Cluster: c.Cluster, Text: fmt.Sprintf("the programs of %s need a principal from now on, by %s%s", c.Cluster, orUnknown(c.By), a.because(c.Reason))})
	return nil
}

func because(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return ": " + reason
}

// some lists the first names, and how many more there are.
func some(names []string, n int) string {
	if len(names) <= n {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:n], ", "), len(names)-n)
}

// describe says what a principal may do, for an event.
func (p *Principal) describe() string {
	out := listGrants(p.Roles)
	if p.Disabled {
		out += " (disabled)"
	}
	return out
}
