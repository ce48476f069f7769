package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

func accessCommand(a *app) *cobra.Command {
	return group("access", "Who may do what", "  witnessctl access list\n  witnessctl access grant anna fencer --cluster demo --reason 'on call'",
		accessListCommand(a), whoamiCommand(a), grantCommand(a), revokeCommand(a), accessSwitchCommand(a, true), accessSwitchCommand(a, false),
		accessRemoveCommand(a), accessReviewCommand(a), accessCloseCommand(a))
}

func (a *app) access(ctx context.Context) (*httpapi.AccessBody, error) {
	var body httpapi.AccessBody
	return &body, a.get(ctx, "/v1/access", nil, &body)
}

func accessListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "All principals with their roles", Example: "  witnessctl access list", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			body, err := a.access(c.Context())
			if err != nil {
				return err
			}
			return a.printAccess(body)
		},
	}
}

func (a *app) printAccess(body *httpapi.AccessBody) error {
	return a.print(body, func(w io.Writer) {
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
	})
}

func kindOf(p *httpapi.PrincipalView) string {
	out := p.Kind
	if p.Owner != "" {
		out += " of " + p.Owner
	}
	if p.Disabled {
		out += ", disabled"
	}
	return out
}

func grants(list []witness.Grant) string {
	out := make([]string, len(list))
	for i, g := range list {
		out[i] = g.String()
	}
	return dash(strings.Join(out, "; "))
}

func usedAt(ms int64) string {
	if ms == 0 {
		return "never"
	}
	return when(ms)[:13] + "h" // that is how exactly it is known
}

func whoamiCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Who you are for the witnesses", Example: "  witnessctl access whoami", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.WhoBody
			if err := a.get(c.Context(), "/v1/access/me", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				if body.Who.Open {
					fmt.Fprintln(w, "nobody is declared, so everybody may do everything, you too")
					return
				}
				fmt.Fprintf(w, "%s, a %s\n", body.Who.Name, body.Who.Kind)
			})
		},
	}
}

// edit changes a principal as it is now. Somebody else's change in between is a
// conflict, and nothing is lost.
func (a *app) edit(ctx context.Context, name string, w *who, create bool, change func(*httpapi.PrincipalOrder) error) error {
	if strings.TrimSpace(w.reason) == "" {
		return errors.New("say why with --reason: it is recorded with the change")
	}
	body, err := a.access(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(body.Principals, func(p httpapi.PrincipalView) bool { return p.Name == name })
	order := httpapi.PrincipalOrder{Roles: []witness.Grant{}, By: w.by, Reason: w.reason}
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
	var out httpapi.TokenBody
	if err := a.replace(ctx, path("access", "principals", name), order, &out); err != nil {
		return err
	}
	return a.print(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s\n", name, grants(order.Roles))
		if out.Token != "" {
			fmt.Fprintf(w, "From now on everybody has to say who they are. This token is shown once; use it as QUORATE_TOKEN:\n%s\n", out.Token)
		}
	})
}

func grantCommand(a *app) *cobra.Command {
	var w who
	var g witness.Grant
	var kind, owner string
	var certificates, logins []string
	c := &cobra.Command{
		Use: "grant NAME ROLE", Short: "Give a principal a role, and declare it if it is new",
		Long: `grant gives a role: viewer, operator, approver, fencer, admin, or cluster:NAME for
the programs of a cluster. It holds everywhere, or in the scope that the flags say.

The first principal of all has to be an admin. It gets a token, and from then on
every request needs a principal.`,
		Example: "  witnessctl access grant anna admin --reason 'the first one'\n" +
			"  witnessctl access grant bob fencer --site north --login bob@example.org --reason 'on call'\n" +
			"  witnessctl access grant patroni-demo cluster:demo --reason 'its Patroni'",
		Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			g.Role = args[1]
			return a.edit(c.Context(), args[0], &w, true, func(o *httpapi.PrincipalOrder) error {
				_, ofCluster := g.ClusterOf()
				switch {
				case kind != "":
					o.Kind = kind
				case o.Kind == "" && (ofCluster || g.As != "" || owner != ""):
					o.Kind = witness.Program
				case o.Kind == "":
					o.Kind = witness.Person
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
		},
	}
	scopeFlags(c, &g)
	c.Flags().StringVar(&kind, "kind", "", "person or program (default: program for cluster:NAME, --as and --owner, else person)")
	c.Flags().StringVar(&owner, "owner", "", "of a program: the person who answers for it, and cannot agree to what it asks")
	c.Flags().StringSliceVar(&certificates, "certificate", nil, "common name of a certificate by your own CA, if it is not the principal's name")
	c.Flags().StringSliceVar(&logins, "login", nil, "name at the identity provider")
	w.reasonFlags(c)
	return c
}

func join(have, more []string) []string {
	for _, name := range more {
		if !slices.Contains(have, name) {
			have = append(have, name)
		}
	}
	return have
}

func scopeFlags(c *cobra.Command, g *witness.Grant) {
	c.Flags().StringVar(&g.Cluster, "cluster", "", "only for this cluster and its hosts")
	c.Flags().StringVar(&g.Site, "site", "", "only at this site")
	c.Flags().StringVar(&g.Tier, "tier", "", "only for clusters of this tier")
	c.Flags().StringVar(&g.As, "as", "", "fence orders only on behalf of this host")
}

func (w *who) reasonFlags(c *cobra.Command) {
	c.Flags().StringVar(&w.by, "by", defaultBy(), "who asks, for the record")
	c.Flags().StringVar(&w.reason, "reason", "", "why, for the record (required)")
}

func revokeCommand(a *app) *cobra.Command {
	var w who
	var g witness.Grant
	c := &cobra.Command{
		Use: "revoke NAME ROLE", Short: "Take a role from a principal, with the scope that it was given with",
		Example: "  witnessctl access revoke bob fencer --site north --reason 'another team'", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			g.Role = args[1]
			return a.edit(c.Context(), args[0], &w, false, func(o *httpapi.PrincipalOrder) error {
				i := slices.Index(o.Roles, g)
				if i < 0 {
					return fmt.Errorf("%s does not have %s; it has %s", args[0], g, grants(o.Roles))
				}
				o.Roles = slices.Delete(o.Roles, i, i+1)
				return nil
			})
		},
	}
	scopeFlags(c, &g)
	w.reasonFlags(c)
	return c
}

func accessSwitchCommand(a *app, disable bool) *cobra.Command {
	var w who
	verb, short := "enable", "Let a disabled principal in again"
	if disable {
		verb, short = "disable", "Keep a principal out, with all its tokens, at once"
	}
	c := &cobra.Command{
		Use: verb + " NAME", Short: short, Example: "  witnessctl access " + verb + " bob --reason 'lost laptop'", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.edit(c.Context(), args[0], &w, false, func(o *httpapi.PrincipalOrder) error {
				o.Disabled = disable
				return nil
			})
		},
	}
	w.reasonFlags(c)
	return c
}

func accessRemoveCommand(a *app) *cobra.Command {
	var w who
	c := &cobra.Command{
		Use: "remove NAME", Short: "Forget a principal with all its tokens", Example: "  witnessctl access remove bob --reason 'left the company'", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return a.drop(c.Context(), &w, "principals", args[0]) },
	}
	w.reasonFlags(c)
	return c
}

// drop ends a principal or a token.
func (a *app) drop(ctx context.Context, w *who, what, name string) error {
	if err := w.check(); err != nil {
		return err
	}
	var body httpapi.AccessBody
	if err := a.send(ctx, call{method: http.MethodDelete, path: path("access", what, name), query: url.Values{"by": {w.by}, "reason": {w.reason}}}, &body); err != nil {
		return err
	}
	return a.printAccess(&body)
}

func accessCloseCommand(a *app) *cobra.Command {
	var w who
	c := &cobra.Command{
		Use: "close CLUSTER", Short: "Let the programs of a cluster in only with a principal",
		Long: `close ends the time in which the programs of a cluster, its Patroni and its fence
agents, need no principal, because they ran before the first one was declared. Give
them theirs first: whoever comes without one loses the leader key.`,
		Example: "  witnessctl access close demo --reason 'its Patroni has a token'", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := w.check(); err != nil {
				return err
			}
			var body httpapi.AccessBody
			if err := a.post(c.Context(), path("access", "close", args[0]), httpapi.ReasonOrder{By: w.by, Reason: w.reason}, false, &body); err != nil {
				return err
			}
			return a.printAccess(&body)
		},
	}
	w.reasonFlags(c)
	return c
}
