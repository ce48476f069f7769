package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

func (a *app) accessCommand() command {
	return command{
		use: "access", short: "Manage users, service accounts, roles and tokens (RBAC)",
		example: "  witnessctl access list\n  witnessctl access grant anna fencer --cluster demo --reason 'on call'",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/access", writeAccess),
				short: "List all principals (users and service accounts) and their roles",
			},
			{
				use:   "whoami",
				run:   showPath(a, "/v1/access/me", writeCaller),
				short: "Show which user or service account you are authenticated as",
			},
			{
				use:     "grant NAME ROLE",
				args:    cobra.ExactArgs(2),
				changes: reasonCheckedLater,
				flags:   a.grantRole,
				short:   "Grant a role to a new or existing user or service account",
				long: `Grants a role to a user or service account, and creates the account if it is new.
The roles are viewer, operator, approver, fencer, admin, etcd-reader, storage-agent and cluster:NAME.
A role applies everywhere unless you limit it with --cluster, --site or --tier.

The role cluster:NAME is for the software that runs on the nodes of one cluster, such
as Patroni. Give each node its own account, and pass the node's name with --member. For
example, an account with --member pg1 can connect to the witnesses as pg1, but not as pg2.
A compromised node then cannot impersonate the other nodes.

If the account is named after a node, --member defaults to that node. Pass --shared to turn
off this default. If an account is not limited to one node, all nodes of the cluster can use it.

The first user that you create must be an admin. When you create that admin, the command enables
access control and prints the admin's token. From then on, requests must be authenticated.`,
				example: "  witnessctl access grant anna admin --reason 'first admin'\n" +
					"  witnessctl access grant bob fencer --site north --login bob@example.org --reason 'on call'\n" +
					"  witnessctl access grant shop-a cluster:shop --member a --reason 'the agent of member a'\n" +
					"  witnessctl access grant patroni-pg1 cluster:demo --member pg1 --reason 'Patroni on db1'",
			},
			{
				use:     "revoke NAME ROLE",
				args:    cobra.ExactArgs(2),
				changes: reasonCheckedLater,
				flags:   a.revokeRole,
				short:   "Revoke a role (use the same scope flags, such as --cluster, as in the grant)",
				example: "  witnessctl access revoke bob fencer --site north --reason 'moved to another team'",
			},
			{
				use:     "disable NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonCheckedLater,
				run:     a.setPrincipalDisabled(true),
				short:   "Disable a user or service account and all its tokens immediately",
				example: "  witnessctl access disable bob --reason 'lost laptop'",
			},
			{
				use:     "enable NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonCheckedLater,
				run:     a.setPrincipalDisabled(false),
				short:   "Enable a disabled user or service account",
				example: "  witnessctl access enable bob --reason 'laptop was found'",
			},
			{
				use:     "remove NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				run:     a.deleteAccessObject("principals"),
				short:   "Delete a user or service account and all its tokens",
				example: "  witnessctl access remove bob --reason 'left the company'",
			},
			{
				use:     "review [NAME...]",
				args:    cobra.ArbitraryArgs,
				changes: reasonOptional,
				flags:   a.reviewAccess,
				short:   "Review who has access, and find unused or expiring credentials",
				long: `Lists each principal (user or service account) with its roles and the time of its last
activity, rounded down to the hour. The review points out unused accounts, unused tokens,
tokens that expire soon or never expire, and unrestricted admin roles.

If you give no NAME, the review also lists the other credentials that grant access:
witness invitations, break-glass codes, backup keys, and certificates that belong to no
account. It also lists the clusters that accept unauthenticated clients. Finally, it lists
the DNS keys, networks and SSO groups to which each witness's witnessd.yaml grants access.

With --certify, the audit log records that you have reviewed and approved the access
of the listed users and service accounts.`,
				example: "  witnessctl access review --unused 2160h\n  witnessctl access review --markdown > " +
					"review.md\n  witnessctl access review anna bob --certify --reason 'yearly review'",
			},
			{
				use:     "enforce CLUSTER",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				run:     a.enforceAccessControl,
				short:   "Require authentication from the clients of a cluster",
				long: `If a cluster existed before access control was enabled, its clients (such as Patroni and
fence agents) can still use the witnesses without credentials. This command makes the
witnesses require credentials from them. Set up the clients' credentials first. Otherwise,
the Patroni primary loses its leader key.`,
				example: "  witnessctl access enforce demo --reason 'Patroni now has a token'",
			},
			a.tokenCommand(),
			a.breakGlassCommand(),
		},
	}
}

// fetchAccess returns all principals (users and service accounts) with their roles and tokens.
func (a *app) fetchAccess(ctx context.Context) (*api.AccessBody, error) {
	return fetchJSON[api.AccessBody](ctx, a, "/v1/access")
}

// writeAccess prints the table of principals, and warns of clusters that still accept
// unauthenticated clients.
func writeAccess(w io.Writer, body *api.AccessBody) {
	writeReadOnlyNote(w, &body.Meta)
	if body.AccessControlDisabled {
		writeLine(w, "Access control is disabled because no principal (user or service account) exists. "+
			"Any client on an unencrypted port has full access.")
		return
	}
	t := &table{head: []string{"Principal", "Kind", "Roles", "Tokens", "Last used"}}
	for i := range body.Principals {
		p := &body.Principals[i]
		tokenCount := fmt.Sprint(len(p.Tokens))
		t.add(p.Name, formatPrincipalKind(p), formatGrants(p.Roles), tokenCount, formatLastUsed(p.LastUsed))
	}
	t.write(w)
	fmt.Fprintf(w, "%s available\n", formatCount(body.BreakGlassCodes, "break-glass code"))
	if len(body.UnenforcedClusters) > 0 {
		writeLinesf(w, "Access control is not enforced for the clients of these clusters: %s. They can connect "+
			"without credentials. Give these clients credentials, and then run `witnessctl access enforce CLUSTER`.\n",
			strings.Join(body.UnenforcedClusters, ", "))
	}
}

// formatPrincipalKind returns the kind of a principal for a table cell, with its owner and whether
// it is disabled.
func formatPrincipalKind(p *api.PrincipalView) string {
	out := p.Kind
	if p.Owner != "" {
		out += " (owner: " + p.Owner + ")"
	}
	if p.Disabled {
		out += ", disabled"
	}
	return out
}

func formatGrants(list []api.Grant) string {
	return orDash(strings.Join(mapSlice(list, api.Grant.String), "; "))
}

// formatLastUsed formats the time at which a principal or a token was last used.
func formatLastUsed(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format("2006-01-02 15h MST") // Only the hour is recorded.
}

func writeCaller(w io.Writer, body *api.CallerBody) {
	if body.Caller.AccessControlDisabled {
		writeLine(w,
			"You have full access. Access control is disabled because no principal (user or service account) exists.")
		return
	}
	fmt.Fprintf(w, "%s (%s)\n", body.Caller.Name, body.Caller.Kind)
}

// editPrincipal reads the named principal, applies change to it, and stores the result. If create
// is set, a missing principal is created.
//
// The request includes the version that was read, so a concurrent change by another user causes a
// conflict instead of being overwritten.
func (a *app) editPrincipal(
	ctx context.Context, name string, create bool, change func(*api.PrincipalRequest) error,
) error {
	if strings.TrimSpace(a.reason) == "" {
		return errors.New("--reason is required. The reason is recorded in the audit log")
	}
	body, err := a.fetchAccess(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(body.Principals, func(principal api.PrincipalView) bool { return principal.Name == name })
	request := api.PrincipalRequest{Roles: []api.Grant{}, By: a.by, Reason: a.reason}
	if i >= 0 {
		principal := &body.Principals[i]
		request.Kind = principal.Kind
		request.Owner = principal.Owner
		request.Roles = principal.Roles
		request.Disabled = principal.Disabled
		request.BaseVersion = principal.Version
		request.Certificates = principal.Certificates
		request.Logins = principal.Logins
	} else if !create {
		return fmt.Errorf("user or service account %q does not exist. "+
			"List the accounts with `witnessctl access list`", name)
	}
	if err := change(&request); err != nil {
		return err
	}
	return sendAndPrint(ctx, a, putCall(apiPath("access", "principals", name), request),
		func(w io.Writer, out *api.TokenBody) {
			fmt.Fprintf(w, "%s: %s\n", name, formatGrants(request.Roles))
			if out.Token != "" {
				fmt.Fprintf(w,
					"Access control is now enabled. This token is shown only once. Set it as QUORATE_TOKEN:\n%s\n",
					out.Token)
			}
		})
}

// grantRole defines the flags of `access grant` and returns its action, which adds a role to a
// principal and creates the principal if it is new.
func (a *app) grantRole(c *cobra.Command) action {
	var grant api.Grant
	var kind, owner string
	var certificates, logins []string
	var shared bool
	addScopeFlags(c, &grant)
	c.Flags().StringVar(&kind, "kind", "", "kind of account: user or service-account. A new account is a user by "+
		"default. The roles cluster:NAME and etcd-reader, and the flags --as and --owner, change the default to "+
		"service-account")
	c.Flags().BoolVar(&shared, "shared", false,
		"let all nodes of the cluster use the account. By default, an account named after a node is limited to that "+
			"node. Only for the role cluster:NAME")
	c.MarkFlagsMutuallyExclusive("member", "shared")
	c.Flags().StringVar(&owner, "owner", "",
		"user who is responsible for the service account (the owner cannot approve the account's requests)")
	c.Flags().StringSliceVar(&certificates, "certificate", nil,
		"common name (CN) of a client certificate that logs in to the account. Use this flag if your own CA issued a "+
			"certificate whose CN differs from the account name")
	c.Flags().StringSliceVar(&logins, "login", nil,
		"SSO identity of the user: a verified email address, or sub:SUBJECT for an OIDC subject")
	return func(ctx context.Context, args []string) error {
		grant.Role = args[1]
		if grant.Member == "" && !shared {
			var err error
			if grant.Member, err = a.findMemberForPrincipal(ctx, grant, args[0]); err != nil {
				return err
			}
		}
		return a.editPrincipal(ctx, args[0], true, func(request *api.PrincipalRequest) error {
			_, isClusterRole := access.Grant(grant).RoleCluster()
			isServiceRole := isClusterRole || grant.Role == access.RoleEtcdReader
			impliesServiceAccount := isServiceRole || grant.As != "" || owner != ""
			switch {
			case kind != "":
				request.Kind = kind
			case request.Kind == "" && impliesServiceAccount:
				request.Kind = access.KindServiceAccount
			case request.Kind == "":
				request.Kind = access.KindUser
			}
			if owner != "" {
				request.Owner = owner
			}
			request.Certificates = appendMissing(request.Certificates, certificates)
			request.Logins = appendMissing(request.Logins, logins)
			if !slices.Contains(request.Roles, grant) {
				request.Roles = append(request.Roles, grant)
			}
			return nil
		})
	}
}

// findMemberForPrincipal returns the principal's name if g grants the role cluster:NAME and that
// cluster has a member of the same name. Otherwise it returns "". The caller limits the grant to
// that member, so that one host cannot impersonate another.
func (a *app) findMemberForPrincipal(ctx context.Context, g api.Grant, principal string) (string, error) {
	name, ofCluster := access.Grant(g).RoleCluster()
	if !ofCluster {
		return "", nil
	}
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return "", err
	}
	if spec := current.Config.Cluster(name); spec != nil && spec.Member(principal) != nil {
		return principal, nil
	}
	return "", nil
}

// appendMissing appends the names in more that have does not contain yet.
func appendMissing(have, more []string) []string {
	for _, name := range more {
		if !slices.Contains(have, name) {
			have = append(have, name)
		}
	}
	return have
}

// addScopeFlags defines the flags that limit the scope of the grant g.
func addScopeFlags(c *cobra.Command, g *api.Grant) {
	c.Flags().StringVar(&g.Cluster, "cluster", "", "limit the role to the given cluster and its hosts")
	c.Flags().StringVar(&g.Site, "site", "", "limit the role to the given site")
	c.Flags().StringVar(&g.Tier, "tier", "", "limit the role to the clusters of the given tier")
	c.Flags().StringVar(&g.As, "as", "",
		"host that the account acts as. The account cannot send requests for any other host. Only for the roles "+
			"fencer and storage-agent")
	c.Flags().StringVar(&g.Member, "member", "", "limit the account to one cluster node, such as pg1, so that it "+
		"cannot act as another node. Only for the role cluster:NAME")
}

// revokeRole defines the flags of `access revoke` and returns its action, which removes the grant
// that has exactly the given role and scope.
func (a *app) revokeRole(c *cobra.Command) action {
	var g api.Grant
	addScopeFlags(c, &g)
	for _, name := range []string{"cluster", "site", "tier", "as", "member"} {
		c.Flags().Lookup(name).Usage = "value of --" + name + " with which the role was granted"
	}
	return func(ctx context.Context, args []string) error {
		g.Role = args[1]
		return a.editPrincipal(ctx, args[0], false, func(request *api.PrincipalRequest) error {
			i := slices.Index(request.Roles, g)
			if i < 0 {
				if len(request.Roles) == 0 {
					return fmt.Errorf("%s does not have the role %s. The account has no roles", args[0], g)
				}
				return fmt.Errorf("%s does not have the role %s. Its roles are: %s",
					args[0], g, formatGrants(request.Roles))
			}
			request.Roles = slices.Delete(request.Roles, i, i+1)
			return nil
		})
	}
}

// setPrincipalDisabled returns the action of `access disable` (if disabled is true) or `access
// enable`.
func (a *app) setPrincipalDisabled(disabled bool) action {
	return func(ctx context.Context, args []string) error {
		return a.editPrincipal(ctx, args[0], false, func(request *api.PrincipalRequest) error {
			request.Disabled = disabled
			return nil
		})
	}
}

// deleteAccessObject returns an action that deletes a principal or a token. collection is
// "principals" or "tokens".
func (a *app) deleteAccessObject(collection string) action {
	return func(ctx context.Context, args []string) error {
		return sendAndPrint(ctx, a,
			apiCall{
				method: http.MethodDelete,
				path:   apiPath("access", collection, args[0]),
				query:  buildQuery("by", a.by, "reason", a.reason),
			}, writeAccess)
	}
}

// enforceAccessControl runs `access enforce`, after which the clients of a cluster must
// authenticate.
func (a *app) enforceAccessControl(ctx context.Context, args []string) error {
	return sendAndPrint(ctx, a,
		postCall(apiPath("access", "enforce", args[0]), api.ReasonRequest{By: a.by, Reason: a.reason}), writeAccess)
}
