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
		use: "access", short: "Who may do what",
		example: "  witnessctl access list\n  witnessctl access grant anna fencer --cluster demo --reason 'on call'",
		sub: []command{
			{use: "list", run: show(a, "/v1/access", writeAccess), short: "All principals with their roles"},
			{use: "whoami", run: show(a, "/v1/access/me", writeWho), short: "Who you are for the witnesses"},
			{
				use: "grant NAME ROLE", args: cobra.ExactArgs(2), changes: asksReason, flags: a.grant, short: "Give a principal a role, and declare it if it is new",
				long: `grant gives a role: viewer, operator, approver, fencer, admin, etcd-reader, or cluster:NAME for
the programs of a cluster. It holds everywhere, or in the scope that the flags say.

The role cluster:NAME is limited to one member if the principal has the name of a
member of that cluster, or with --member. With --shared it is valid for all members.
That is weaker, because a machine can then act as any member.

The first principal of all has to be an admin. It gets a token, and from then on
every request needs a principal.`,
				example: "  witnessctl access grant anna admin --reason 'the first one'\n" +
					"  witnessctl access grant bob fencer --site north --login bob@example.org --reason 'on call'\n" +
					"  witnessctl access grant shop-a cluster:shop --member a --reason 'the agent of member a'\n" +
					"  witnessctl access grant patroni-pg1 cluster:demo --member pg1 --reason 'Patroni on db1'",
			},
			{
				use: "revoke NAME ROLE", args: cobra.ExactArgs(2), changes: asksReason, flags: a.revoke, short: "Take a role from a principal, with the scope that it was given with",
				example: "  witnessctl access revoke bob fencer --site north --reason 'another team'",
			},
			{
				use: "disable NAME", args: cobra.ExactArgs(1), changes: asksReason, run: a.disable(true), short: "Keep a principal out, with all its tokens, at once",
				example: "  witnessctl access disable bob --reason 'lost laptop'",
			},
			{
				use: "enable NAME", args: cobra.ExactArgs(1), changes: asksReason, run: a.disable(false), short: "Let a disabled principal in again",
				example: "  witnessctl access enable bob --reason 'lost laptop'",
			},
			{
				use: "remove NAME", args: cobra.ExactArgs(1), changes: needsReason, run: a.drop("principals"), short: "Forget a principal with all its tokens",
				example: "  witnessctl access remove bob --reason 'left the company'",
			},
			{
				use: "review [NAME...]", args: cobra.ArbitraryArgs, changes: asksReason, flags: a.review, short: "Who can do what, who does not need it, what expires; --certify records that it is right",
				long: `review lists what each principal can do, when it last came (to the hour), and what
deserves a look: principals and tokens that were not used for long, tokens that
expire soon or never, roles that open everything. Without names it adds every other
way in: invitations, certificates without a principal, break-glass codes, open
clusters, keys of backups, and the keys and users in the files of each witness.

With --certify it records, as an event, that you have looked at these principals
and found them right.`,
				example: "  witnessctl access review --unused 2160h\n  witnessctl access review --markdown > review.md\n  witnessctl access review anna bob --certify --reason 'yearly review'",
			},
			{
				use: "close CLUSTER", args: cobra.ExactArgs(1), changes: needsReason, run: a.closeCluster, short: "Let the programs of a cluster in only with a principal",
				long: `close ends the time in which the programs of a cluster, its Patroni and its fence
agents, need no principal, because they ran before the first one was declared. Give
them theirs first: whoever comes without one loses the leader key.`,
				example: "  witnessctl access close demo --reason 'its Patroni has a token'",
			},
		},
	}
}

func (a *app) access(ctx context.Context) (*api.AccessBody, error) {
	return fetch[api.AccessBody](ctx, a, "/v1/access")
}

func writeAccess(w io.Writer, body *api.AccessBody) {
	readOnlyNote(w, &body.Meta)
	if body.Open {
		fmt.Fprintln(w, "nobody is declared: on a port in clear everybody may do everything")
		return
	}
	t := &table{head: []string{"Principal", "Kind", "Roles", "Tokens", "Last used"}}
	for i := range body.Principals {
		p := &body.Principals[i]
		t.add(p.Name, kindOf(p), grants(p.Roles), fmt.Sprint(len(p.Tokens)), usedAt(p.Used))
	}
	t.write(w)
	fmt.Fprintf(w, "%s not used yet\n", count(body.Glass, "break-glass code"))
	if len(body.OpenFor) > 0 {
		fmt.Fprintf(w, "open to programs without a principal: %s; `witnessctl access close` ends that\n", strings.Join(body.OpenFor, ", "))
	}
}

func kindOf(p *api.PrincipalView) string {
	out := p.Kind
	if p.Owner != "" {
		out += " of " + p.Owner
	}
	if p.Disabled {
		out += ", disabled"
	}
	return out
}

func grants(list []api.Grant) string {
	return dash(strings.Join(each(list, api.Grant.String), "; "))
}

func usedAt(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format("2006-01-02 15h MST") // Only the hour is recorded.
}

func writeWho(w io.Writer, body *api.WhoBody) {
	if body.Who.Open {
		fmt.Fprintln(w, "nobody is declared, so everybody may do everything, you too")
		return
	}
	fmt.Fprintf(w, "%s, a %s\n", body.Who.Name, body.Who.Kind)
}

// edit changes a principal as it is now. Somebody else's change in between is a
// conflict, and nothing is lost.
func (a *app) edit(ctx context.Context, name string, create bool, change func(*api.PrincipalOrder) error) error {
	if strings.TrimSpace(a.reason) == "" {
		return errors.New("say why with --reason: it is recorded with the change")
	}
	body, err := a.access(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(body.Principals, func(p api.PrincipalView) bool { return p.Name == name })
	order := api.PrincipalOrder{Roles: []api.Grant{}, By: a.by, Reason: a.reason}
	if i >= 0 {
		p := &body.Principals[i]
		order.Kind, order.Owner, order.Roles, order.Disabled, order.Base = p.Kind, p.Owner, p.Roles, p.Disabled, p.Version
		order.Certificates, order.Logins = p.Certificates, p.Logins
	} else if !create {
		return fmt.Errorf("there is no principal %q; `witnessctl access list` shows them", name)
	}
	if err := change(&order); err != nil {
		return err
	}
	return do(ctx, a, put(path("access", "principals", name), order), func(w io.Writer, out *api.TokenBody) {
		fmt.Fprintf(w, "%s: %s\n", name, grants(order.Roles))
		if out.Token != "" {
			fmt.Fprintf(w, "From now on everybody has to say who they are. This token is shown once; use it as QUORATE_TOKEN:\n%s\n", out.Token)
		}
	})
}

func (a *app) grant(c *cobra.Command) action {
	var g api.Grant
	var kind, owner string
	var certificates, logins []string
	var shared bool
	scopeFlags(c, &g)
	c.Flags().StringVar(&kind, "kind", "", "person or program (default: program for cluster:NAME, etcd-reader, --as and --owner, else person)")
	c.Flags().BoolVar(&shared, "shared", false, "do not limit cluster:NAME to the member that has the principal's name")
	c.MarkFlagsMutuallyExclusive("member", "shared")
	c.Flags().StringVar(&owner, "owner", "", "of a program: the person who answers for it, and cannot agree to what it asks")
	c.Flags().StringSliceVar(&certificates, "certificate", nil, "common name of a certificate by your own CA, if it is not the principal's name")
	c.Flags().StringSliceVar(&logins, "login", nil, "verified e-mail address at the identity provider, or sub:SUBJECT")
	return func(ctx context.Context, args []string) error {
		g.Role = args[1]
		if g.Member == "" && !shared {
			var err error
			if g.Member, err = a.memberNamed(ctx, g, args[0]); err != nil {
				return err
			}
		}
		return a.edit(ctx, args[0], true, func(o *api.PrincipalOrder) error {
			_, ofCluster := access.Grant(g).ClusterOf()
			forPrograms := ofCluster || g.Role == access.RoleEtcdReader
			switch {
			case kind != "":
				o.Kind = kind
			case o.Kind == "" && (forPrograms || g.As != "" || owner != ""):
				o.Kind = access.Program
			case o.Kind == "":
				o.Kind = access.Person
			}
			if owner != "" {
				o.Owner = owner
			}
			o.Certificates, o.Logins = join(o.Certificates, certificates), join(o.Logins, logins)
			if !slices.Contains(o.Roles, g) {
				o.Roles = append(o.Roles, g)
			}
			return nil
		})
	}
}

// memberNamed returns the member of a grant's cluster that has the name of a principal, or "".
func (a *app) memberNamed(ctx context.Context, g api.Grant, principal string) (string, error) {
	name, ofCluster := access.Grant(g).ClusterOf()
	if !ofCluster {
		return "", nil
	}
	current, err := a.config(ctx)
	if err != nil {
		return "", err
	}
	if spec := current.Config.Cluster(name); spec != nil && spec.Member(principal) != nil {
		return principal, nil
	}
	return "", nil
}

func join(have, more []string) []string {
	for _, name := range more {
		if !slices.Contains(have, name) {
			have = append(have, name)
		}
	}
	return have
}

func scopeFlags(c *cobra.Command, g *api.Grant) {
	c.Flags().StringVar(&g.Cluster, "cluster", "", "only for this cluster and its hosts")
	c.Flags().StringVar(&g.Site, "site", "", "only at this site")
	c.Flags().StringVar(&g.Tier, "tier", "", "only for clusters of this tier")
	c.Flags().StringVar(&g.As, "as", "", "fence orders only on behalf of this host")
	c.Flags().StringVar(&g.Member, "member", "", "with cluster:NAME, act only as this member")
}

func (a *app) revoke(c *cobra.Command) action {
	var g api.Grant
	scopeFlags(c, &g)
	return func(ctx context.Context, args []string) error {
		g.Role = args[1]
		return a.edit(ctx, args[0], false, func(o *api.PrincipalOrder) error {
			i := slices.Index(o.Roles, g)
			if i < 0 {
				return fmt.Errorf("%s does not have %s; it has %s", args[0], g, grants(o.Roles))
			}
			o.Roles = slices.Delete(o.Roles, i, i+1)
			return nil
		})
	}
}

func (a *app) disable(disabled bool) action {
	return func(ctx context.Context, args []string) error {
		return a.edit(ctx, args[0], false, func(o *api.PrincipalOrder) error {
			o.Disabled = disabled
			return nil
		})
	}
}

// drop ends a principal or a token.
func (a *app) drop(what string) action {
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, call{method: http.MethodDelete, path: path("access", what, args[0]), query: query("by", a.by, "reason", a.reason)}, writeAccess)
	}
}

func (a *app) closeCluster(ctx context.Context, args []string) error {
	return do(ctx, a, post(path("access", "close", args[0]), api.ReasonOrder{By: a.by, Reason: a.reason}), writeAccess)
}
