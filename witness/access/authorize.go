package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Authorize reports whether a caller may do something to a target now. Every front end calls it,
// and nothing else decides. Whatever no rule allows is refused.
//
// A permission that changes a cluster is required for every cluster that the action affects. To read
// about a shared host, or to test its fence devices, a role for one of its clusters is enough.
func (s *Directory) Authorize(who Caller, p Permission, t Target) Decision {
	if who.AuthDisabled || t.AllowPartial {
		return s.authorizeOne(who, p, t)
	}
	needsAll := slices.Contains(disruptive, p)
	if !needsAll && (t.Host == "" || t.Cluster != "") {
		return s.authorizeOne(who, p, t)
	}
	return s.authorizeAffected(who, p, t, needsAll)
}

// authorizeAffected checks a permission for all clusters that an action affects, or for any of them.
func (s *Directory) authorizeAffected(who Caller, p Permission, t Target, needsAll bool) Decision {
	var allowed, refused Decision
	var refusedFor string
	for name := range s.Scopes.AffectedClusterNames(t.Cluster, t.Host) {
		part := t
		part.Cluster = name
		permit := s.authorizeOne(who, p, part)
		switch {
		case permit.Allowed && !needsAll:
			return permit
		case permit.Allowed:
			allowed = permit
		case refusedFor == "":
			refused, refusedFor = permit, name
		}
	}
	switch {
	case refusedFor != "" && allowed.Allowed: // Only a caller with a role on this host learns what else runs there.
		refused.Reason += fmt.Sprintf(". The action also affects cluster %s, so it needs a role for that cluster too", refusedFor)
		return refused
	case refusedFor != "":
		return refused
	case allowed.Allowed:
		return allowed
	}
	return s.authorizeOne(who, p, t) // The target is everything, a witness, or a host without a cluster.
}

// disruptive lists the permissions for actions that can interrupt a cluster.
var disruptive = []Permission{PermissionSwitchover, PermissionFence, PermissionConfirmOff, PermissionApprove}

// authorizeOne checks a permission for at most one cluster.
func (s *Directory) authorizeOne(who Caller, p Permission, t Target) Decision {
	if who.AuthDisabled {
		return Decision{true, "access.open", "access control is disabled, because no principal is configured"}
	}
	grants, narrow, refused := s.grants(who)
	if who.Name == AnonymousName && len(grants) > maxGrants && len(s.openClusters) > 0 {
		grants = s.openGrantsFor(t)
	}
	switch {
	case refused.Rule != "":
		return refused
	case who.Kind == KindWitness && p != PermissionWitnesses && s.Scopes.WitnessRemovalIndex(strings.TrimPrefix(who.Name, KindWitness+":")) != 0:
		return deny("access.witness", "access is denied, because %s was removed from the witness cluster", who.Name) // its certificate may be good for a year
	case who.Kind == KindWitness && p == PermissionWitnesses:
		ok := t.Witness != "" && who.Name == KindWitness+":"+t.Witness
		return Decision{ok, "access.witness", who.Name + " can add or remove only itself. Use an admin's certificate or token to change other witnesses"}
	case who.Kind == KindWitness && p != PermissionRead:
		return deny("access.witness", "the certificate of %s allows only reading. Use your own certificate or token to make changes", who.Name)
	case who.Kind != KindUser && slices.Contains(personal, p):
		return deny("access.user-required", "%s is a %s, but the %s permission is only for human users. "+
			"Repeat the request with your personal credentials", who.Name, who.Kind, p)
	case !slices.ContainsFunc(grants, func(g Grant) bool { return g.Allows(p) }):
		return deny("access.role", "%s does not have the %s permission. This requires a role such as %s. Current roles: %s", who.Name, p, strings.Join(RolesWithPermission(p), " or "), listGrants(grants))
	}
	i := s.covering(grants, p, t)
	if own := slices.IndexFunc(grants, func(g Grant) bool { return g.isForOtherMember(t) }); i < 0 && own >= 0 {
		return deny("access.scope", "%s cannot act as member %s of %s, because its credential is for member %s. "+
			"Correct the member name in the client's configuration, or use the credential of %[2]s",
			who.Name, t.Member, t.Cluster, grants[own].Member)
	}
	if i < 0 {
		return deny("access.scope", "%s does not have the %s permission for %s. Current roles: %s", who.Name, p, t, listGrants(grants))
	}
	if len(narrow) > 0 && s.covering(narrow, p, t) < 0 {
		return deny("access.token", "token %s of %s does not have the %s permission for %s. The token is limited to %s", who.TokenID, who.Name, p, t, listGrants(narrow))
	}
	if p == PermissionFence {
		if refused := s.onBehalf(who, grants, narrow, t); refused.Rule != "" {
			return refused
		}
	}
	return Decision{true, "access.role", "a role of the caller allows this action"}
}

// grants returns what somebody was given, and what their token narrows it to.
func (s *Directory) grants(who Caller) (all, narrow []Grant, refused Decision) {
	if who.Kind == KindWitness {
		return []Grant{{Role: KindWitness}}, nil, Decision{}
	}
	p := s.Principal(who.Name)
	switch {
	case who.Name == "":
		return nil, nil, deny("access.unknown", "authentication is required. Use a client certificate or a token")
	case p == nil && len(who.Roles) > 0:
		return who.Roles, nil, Decision{}
	case p == nil:
		return nil, nil, deny("access.unknown", "principal %q does not exist or was removed", who.Name)
	case p.Disabled:
		return nil, nil, deny("access.disabled", "principal %s is disabled. Ask an admin to enable it", who.Name)
	case who.TokenID == "":
		return p.Roles, nil, Decision{}
	}
	if t := p.Token(who.TokenID); t != nil {
		return p.Roles, t.Roles, Decision{}
	}
	return nil, nil, deny("access.token", "token %s of %s was revoked. Ask an admin for a new token", who.TokenID, who.Name)
}

// covering returns the place of the first grant that allows p to all of a
// target, or -1.
func (s *Directory) covering(grants []Grant, p Permission, t Target) int {
	return slices.IndexFunc(grants, func(g Grant) bool { return g.Allows(p) && s.covers(g, p, t) })
}

// isForOtherMember reports whether a grant is for the target's cluster, but for another member.
func (g Grant) isForOtherMember(t Target) bool {
	return g.Role == "cluster:"+t.Cluster && g.excludesMember(t.Member)
}

// excludesMember reports whether a grant is limited to a member other than this one.
func (g Grant) excludesMember(member string) bool {
	return g.Member != "" && member != "" && g.Member != member
}

// covers says whether a target lies in the scope of a grant, all of it.
func (s *Directory) covers(g Grant, p Permission, t Target) bool {
	if g.excludesMember(t.Member) {
		return false
	}
	cluster, site := t.Cluster, ""
	if t.Host != "" {
		spec := s.HostSpec(t.Host)
		if spec == nil {
			return g.unbounded() // only who may see everything is told that something is not there
		}
		site = spec.Site
	}
	if !s.Scopes.TierAllows(cluster, g.Role, p) {
		return false
	}
	if t.AllowPartial || g.unbounded() {
		return true
	}
	tier, only, declared := s.Scopes.TierAndSite(cluster)
	if t.Host == "" {
		site = only
	}
	own, ofCluster := strings.CutPrefix(g.Role, roleCluster)
	switch {
	case t.Host == "" && !declared,
		ofCluster && (!declared || own != cluster),
		g.Cluster != "" && (!declared || g.Cluster != cluster),
		g.Site != "" && g.Site != site,
		g.Tier != "" && (!declared || g.Tier != tier):
		return false
	}
	return true
}

// coversHost reports whether a grant covers a host for at least one of the clusters on it.
func (s *Directory) coversHost(g Grant, p Permission, host string) bool {
	for name := range s.Scopes.AffectedClusterNames("", host) {
		if s.covers(g, p, Target{Cluster: name, Host: host}) {
			return true
		}
	}
	_, clustered := s.Placements[host]
	return !clustered && s.covers(g, p, Target{Host: host})
}

// onBehalf looks at the second half of a fence order: it needs a role and a
// vote. The vote is that of the requester, which the state machine judges
// (package cluster); here it is made sure that nobody borrows a foreign one. A
// Person may order in their own name, a program may not: a stolen secret of the
// side that lost could power off the side that won.
func (s *Directory) onBehalf(who Caller, grants, narrow []Grant, t Target) Decision {
	asks, known := "", false
	if t.Requester != "" {
		if asks, known = s.Scopes.RequesterHost(t.Requester, t.Host); !known {
			return deny("access.requester", "the requester %q is not a configured host, address or member. "+
				"Set the requester to the cluster member that asks for the fencing", t.Requester)
		}
	}
	_, clustered := s.Placements[t.Host]
	fits := func(g Grant) bool {
		switch {
		case !g.Allows(PermissionFence) || !s.covers(g, PermissionFence, t):
			return false
		case asks == "":
			return g.As == "" && (who.Kind == KindUser || !clustered || g.Role == RoleAdmin)
		case g.As != "":
			as, ok := s.Scopes.RequesterHost(g.As, t.Host)
			return ok && as == asks
		}
		return s.coversHost(g, PermissionFence, asks)
	}
	switch {
	case slices.ContainsFunc(grants, fits) && (len(narrow) == 0 || slices.ContainsFunc(narrow, fits)):
		return Decision{}
	case asks == "":
		return deny("access.vote", "%s cannot power %s off or on, because the request has no valid requester. "+
			"Set the requester to the cluster member that wants this action. "+
			"That member must be the primary, or a corosync node that has the quorum device's vote", who.Name, t.Host)
	}
	return deny("access.requester", "%s is not allowed to make requests on behalf of %s. Current roles: %s", who.Name, t.Requester, listGrants(grants))
}

// String names a target in a sentence.
func (t Target) String() string {
	switch {
	case t.RequestID != "":
		return "request " + t.RequestID
	case t.Host != "":
		return "host " + t.Host
	case t.Member == AnyMember:
		return "other hosts of cluster " + t.Cluster
	case t.Member != "":
		return fmt.Sprintf("member %s of cluster %s", textutil.TruncateName(t.Member), t.Cluster)
	case t.Cluster != "":
		return "cluster " + t.Cluster
	case t.Witness != "":
		return "witness " + t.Witness
	}
	return "all clusters"
}

func listGrants(list []Grant) message.Message {
	return message.New("access.roles", "roles", grantNames(list))
}

func grantNames(list []Grant) []string {
	names := make([]string, len(list))
	for i, g := range list {
		names[i] = g.String()
	}
	return names
}

// LoginPrefix begins the name of somebody who is known by an identity provider
// alone. No principal can be called so.
const LoginPrefix = "oidc:"
