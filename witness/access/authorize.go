package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Authorize decides whether a caller currently has a permission for a target. Every front end calls
// it, and no other code makes this decision. Access is denied unless a rule allows it.
//
// A permission that can disrupt a cluster is required for every cluster that the action affects.
// This prevents a role for one cluster from taking down another cluster on a shared host. To read
// about a shared host, or to test its fence devices, a role for one of its clusters is enough.
//
// The affected clusters do not matter if access control is disabled (AuthDisabled), or if the
// response will omit everything outside the caller's scope (AllowPartial).
func (s *Directory) Authorize(caller Caller, permission Permission, target Target) Decision {
	if caller.AuthDisabled || target.AllowPartial {
		return s.authorizeOne(caller, permission, target)
	}
	needsAll := slices.Contains(disruptivePermissions, permission)
	if !needsAll && (target.Host == "" || target.Cluster != "") {
		return s.authorizeOne(caller, permission, target)
	}
	return s.authorizeAffected(caller, permission, target, needsAll)
}

// authorizeAffected checks a permission for the clusters that an action affects. If needsAll is
// true, the caller needs the permission for all of them, and otherwise for at least one.
func (s *Directory) authorizeAffected(caller Caller, permission Permission, target Target, needsAll bool) Decision {
	var allowed, denial Decision
	var deniedCluster string
	for name := range s.Scopes.AffectedClusterNames(target.Cluster, target.Host) {
		clusterTarget := target
		clusterTarget.Cluster = name
		decision := s.authorizeOne(caller, permission, clusterTarget)
		switch {
		case decision.Allowed && !needsAll:
			return decision
		case decision.Allowed:
			allowed = decision
		case deniedCluster == "":
			denial = decision
			deniedCluster = name
		}
	}
	switch {
	case deniedCluster != "" && allowed.Allowed:
		// Only a caller who has a role for one of the affected clusters is told about the others.
		denial.Reason += fmt.Sprintf(". The action also affects cluster %s, so it requires a role for that cluster too",
			deniedCluster)
		return denial
	case deniedCluster != "":
		return denial
	case allowed.Allowed:
		return allowed
	}
	// No cluster is affected. The target is everything, a witness, or a host without a cluster.
	return s.authorizeOne(caller, permission, target)
}

// disruptivePermissions lists the permissions for actions that can interrupt a cluster.
var disruptivePermissions = []Permission{PermissionSwitchover, PermissionFence, PermissionConfirmOff, PermissionApprove}

// authorizeOne checks a permission for a target that names at most one cluster. One of the caller's
// grants (a role with its scope) must include the permission and cover the target. If the caller's
// token is restricted, one of the token's grants must do so too. Further rules apply to witnesses,
// to permissions that only users may have, and to fence requests.
func (s *Directory) authorizeOne(caller Caller, permission Permission, target Target) Decision {
	if caller.AuthDisabled {
		return Decision{true, "access.open", "access control is disabled, " +
			"because no user or service account is configured"}
	}
	grants, tokenGrants, denial := s.lookupGrants(caller)
	// The anonymous caller has grants for each of the openClusters, which are exempt from access
	// control. Avoid scanning a long list of them.
	if caller.Name == AnonymousName && len(grants) > maxGrants && len(s.openClusters) > 0 {
		grants = s.anonymousGrantsForTarget(target)
	}
	if denial.Rule != "" {
		return denial
	}

	if caller.Kind == KindWitness {
		witnessName := strings.TrimPrefix(caller.Name, KindWitness+":")
		switch {
		case permission == PermissionWitnesses:
			isSelf := target.Witness != "" && caller.Name == KindWitness+":"+target.Witness
			return Decision{
				isSelf,
				"access.witness",
				caller.Name + " can add or remove only itself. " +
					"Use an admin's certificate or token to change other witnesses",
			}
		case s.Scopes.WitnessRemovalIndex(witnessName) != 0:
			// The certificate of a removed witness may remain valid for a year.
			return newDenial("access.witness", "access is denied, because %s was removed from the witness cluster",
				caller.Name)
		case permission != PermissionRead:
			return newDenial("access.witness",
				"the certificate of %s allows only reading. Use your own certificate or token to make changes",
				caller.Name)
		}
	}
	if caller.Kind != KindUser && slices.Contains(userOnlyPermissions, permission) {
		return newDenial("access.user-required", "account %s is a %s, but the `%s` permission is only for human "+
			"users. Repeat the request with your personal credentials", caller.Name, caller.Kind, permission)
	}
	if !slices.ContainsFunc(grants, func(g Grant) bool { return g.Allows(permission) }) {
		suitableRoles := strings.Join(RolesWithPermission(permission), " or ")
		return newDenial("access.role",
			"%s does not have the %s permission. This requires a role such as %s. Current roles: %s",
			caller.Name, permission, suitableRoles, formatGrants(grants))
	}

	isCovered := s.indexOfCoveringGrant(grants, permission, target) >= 0
	otherMemberIndex := slices.IndexFunc(grants, func(g Grant) bool { return g.isForOtherMember(target) })
	if !isCovered && otherMemberIndex >= 0 {
		return newDenial("access.scope", "account %s cannot act as member %s of cluster %s. Its credential is for "+
			"member %s. Correct the member name in the client's configuration, or use the credential of member %[2]s",
			caller.Name, target.Member, target.Cluster, grants[otherMemberIndex].Member)
	}
	if !isCovered && target.Member == AnyMember {
		return newDenial("access.scope", "account %s cannot act for this host in cluster %[3]s. No member of that "+
			"cluster is configured on this host. Check the host and cluster names in agent.yaml. If they are "+
			"correct, the account needs the `%[2]s` permission for the whole cluster. Current roles: %[4]s",
			caller.Name, permission, target.Cluster, formatGrants(grants))
	}
	if !isCovered {
		return newDenial("access.scope", "account %s does not have the %s permission for %s. Current roles: %s",
			caller.Name, permission, target, formatGrants(grants))
	}
	if len(tokenGrants) > 0 && s.indexOfCoveringGrant(tokenGrants, permission, target) < 0 {
		return newDenial("access.token",
			"token %s of %s does not have the %s permission for %s. The token's roles: %s",
			caller.TokenID, caller.Name, permission, target, formatGrants(tokenGrants))
	}
	if permission == PermissionFence {
		if denial := s.checkFenceRequester(caller, grants, tokenGrants, target); denial.Rule != "" {
			return denial
		}
	}
	return Decision{true, "access.role", "one of the account's roles allows this action"}
}

// lookupGrants returns the caller's current grants, and the grants to which the caller's token is
// restricted. tokenGrants is empty if there is no restriction. If the caller is unknown or
// disabled, or its token was revoked, the returned denial has a non-empty Rule.
func (s *Directory) lookupGrants(caller Caller) (grants, tokenGrants []Grant, denial Decision) {
	if caller.Kind == KindWitness {
		return []Grant{{Role: KindWitness}}, nil, Decision{}
	}
	p := s.Principal(caller.Name)
	switch {
	case caller.Name == "":
		return nil, nil, newDenial("access.unknown", "authentication is required. Use a client certificate or a token")
	case p == nil && len(caller.Roles) > 0:
		// The caller is not a configured principal, and has its roles from identity provider groups
		// or from anonymous access.
		return caller.Roles, nil, Decision{}
	case p == nil:
		return nil, nil, newDenial("access.unknown", "the user or service account %q does not exist or was removed",
			caller.Name)
	case p.Disabled:
		return nil, nil, newDenial("access.disabled", "the user or service account %s is disabled. "+
			"Ask an admin to enable it",
			caller.Name)
	case caller.TokenID == "":
		return p.Roles, nil, Decision{}
	}
	if t := p.Token(caller.TokenID); t != nil {
		return p.Roles, t.Roles, Decision{}
	}
	return nil, nil, newDenial("access.token", "token %s of %s was revoked. Ask an admin for a new token",
		caller.TokenID, caller.Name)
}

// indexOfCoveringGrant returns the index of the first grant that includes the permission and whose
// scope covers the whole target. It returns -1 if there is none.
func (s *Directory) indexOfCoveringGrant(grants []Grant, p Permission, t Target) int {
	return slices.IndexFunc(grants, func(g Grant) bool { return g.Allows(p) && s.scopeCovers(g, p, t) })
}

// isForOtherMember reports whether a grant is for the target's cluster, but for another member.
func (g Grant) isForOtherMember(t Target) bool {
	return g.Role == "cluster:"+t.Cluster && g.excludesMember(t.Member)
}

// excludesMember reports whether a grant is limited to a member other than this one.
func (g Grant) excludesMember(member string) bool {
	return g.Member != "" && member != "" && g.Member != member
}

// scopeCovers reports whether the whole target lies within the scope of a grant, and the tier of
// the target's cluster lets the grant's role use the permission. A tier can restrict some
// permissions to certain roles.
//
// A grant can be limited to a member, a cluster, a site or a tier. A target without a host is at a
// site only if its whole cluster is. A target with AllowPartial accepts any cluster, site or tier,
// because the response will omit what is outside the scope.
func (s *Directory) scopeCovers(grant Grant, permission Permission, target Target) bool {
	if grant.excludesMember(target.Member) {
		return false
	}
	if grant.Role == RoleStorageAgent {
		return target.Host != "" && target.Host == grant.As
	}
	cluster, site := target.Cluster, ""
	if target.Host != "" {
		spec := s.HostSpec(target.Host)
		if spec == nil {
			// Only a caller with an unscoped role may learn that a host does not exist.
			return grant.isUnscoped()
		}
		site = spec.Site
	}
	if !s.Scopes.TierAllows(cluster, grant.Role, permission) {
		return false
	}
	if target.AllowPartial || grant.isUnscoped() {
		return true
	}
	tier, onlySite, configured := s.Scopes.TierAndSite(cluster)
	if target.Host == "" {
		site = onlySite
	}
	roleCluster, isClusterRole := strings.CutPrefix(grant.Role, clusterRolePrefix)
	switch {
	case target.Host == "" && !configured:
		// A scoped grant never covers everything, a witness, or an unknown cluster.
		return false
	case isClusterRole && (!configured || roleCluster != cluster):
		return false
	case grant.Cluster != "" && (!configured || grant.Cluster != cluster):
		return false
	case grant.Site != "" && grant.Site != site:
		return false
	case grant.Tier != "" && (!configured || grant.Tier != tier):
		return false
	}
	return true
}

// coversHost reports whether a grant covers a host for at least one of the clusters on it. For a
// host that belongs to no cluster, and so is not in s.Placements, the grant must cover the host
// itself.
func (s *Directory) coversHost(g Grant, p Permission, host string) bool {
	for name := range s.Scopes.AffectedClusterNames("", host) {
		if s.scopeCovers(g, p, Target{Cluster: name, Host: host}) {
			return true
		}
	}
	_, clustered := s.Placements[host]
	return !clustered && s.scopeCovers(g, p, Target{Host: host})
}

// checkFenceRequester checks that the caller may make a fence request on behalf of
// target.Requester. It returns the zero Decision if so, and a denial otherwise.
//
// A fence request needs both a role and the vote of its requester, which is the cluster member that
// wants the fencing. Package cluster checks the vote. This function ensures that a caller cannot
// borrow the vote of a member outside its scope.
//
// A user may fence without a requester. A service account may do so only if it is an admin or the
// host belongs to no cluster. Otherwise a stolen credential from the losing side of a partition
// could power off the winning side.
func (s *Directory) checkFenceRequester(caller Caller, grants, tokenGrants []Grant, target Target) Decision {
	requesterHost, known := "", false
	if target.Requester != "" {
		if requesterHost, known = s.Scopes.RequesterHost(target.Requester, target.Host); !known {
			return newDenial("access.requester", "the requester %q is not a configured host, address or member. Set "+
				"--requester (`requester` in the API) to the cluster member that requests the "+
				"fencing", target.Requester)
		}
	}
	_, isInCluster := s.Placements[target.Host]
	allowsRequest := func(g Grant) bool {
		switch {
		case !g.Allows(PermissionFence) || !s.scopeCovers(g, PermissionFence, target):
			return false
		case requesterHost == "":
			mayOmitRequester := caller.Kind == KindUser || !isInCluster || g.Role == RoleAdmin
			return g.As == "" && mayOmitRequester
		case g.As != "":
			// The scope As limits the grant to requests on behalf of one particular host.
			as, ok := s.Scopes.RequesterHost(g.As, target.Host)
			return ok && as == requesterHost
		}
		return s.coversHost(g, PermissionFence, requesterHost)
	}
	principalAllows := slices.ContainsFunc(grants, allowsRequest)
	switch {
	case principalAllows && (len(tokenGrants) == 0 || slices.ContainsFunc(tokenGrants, allowsRequest)):
		return Decision{}
	case requesterHost == "":
		return newDenial("access.vote", "account %s must name a requester to switch the power of host %s. Set "+
			"--requester (`requester` in the API) to the cluster member that sends the request. That member must be "+
			"the primary, or a corosync node that has the quorum device's vote",
			caller.Name, target.Host)
	}
	return newDenial("access.requester", "account %s is not allowed to request fencing on behalf of %s. A role with "+
		"as=HOST can act only for that host. Correct --requester (`requester` in the API), or use the account of "+
		"that requester. Current roles: %s",
		caller.Name, target.Requester, formatGrants(grants))
}

// String describes the target for use in a message, such as "host db1".
func (t Target) String() string {
	switch {
	case t.RequestID != "":
		return "request " + t.RequestID
	case t.Host != "":
		return "host " + t.Host
	case t.Member == AnyMember:
		return "all members of cluster " + t.Cluster
	case t.Member != "":
		return fmt.Sprintf("member %s of cluster %s", textutil.TruncateName(t.Member), t.Cluster)
	case t.Cluster != "":
		return "cluster " + t.Cluster
	case t.Witness != "":
		return "witness " + t.Witness
	}
	return "all clusters"
}

// formatGrants returns a message that lists the grants.
func formatGrants(list []Grant) message.Message {
	return message.New("access.roles", "roles", grantNames(list))
}

// grantNames formats each grant as a string.
func grantNames(list []Grant) []string {
	names := make([]string, len(list))
	for i, g := range list {
		names[i] = g.String()
	}
	return names
}

// LoginPrefix starts the name of a caller who is known only to the identity provider. No configured
// principal can have such a name.
const LoginPrefix = "oidc:"
