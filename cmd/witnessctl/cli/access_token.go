package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

func (a *app) tokenCommand() command {
	return command{
		use: "token", short: "Manage the access tokens of users and service accounts",
		example: "  witnessctl access token create patroni-demo --description 'Patroni of demo'\n  witnessctl access token list",
		sub: []command{
			{
				use: "create NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.newToken, short: "Create an access token for a user or service account",
				long: `Creates a token and prints it. The token cannot be shown again, because the witnesses
store only its hash. Use --role to limit the token to certain roles. A token never has more
permissions than its principal.`,
				example: "  witnessctl access token create patroni-demo --description 'Patroni of demo'\n  witnessctl access token create anna --ttl 12h --role 'viewer site=north'",
			},
			{use: "list", run: a.listTokens, short: "List all tokens without their secrets"},
			{
				use: "revoke ID", args: cobra.ExactArgs(1), changes: needsReason, run: a.drop("tokens"), short: "Revoke a token immediately on all witnesses",
				example: "  witnessctl access token revoke k3jx7qpw2a --reason 'leaked in a chat'",
			},
		},
	}
}

func (a *app) newToken(c *cobra.Command) action {
	var text string
	var ttl time.Duration
	var roles []string
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime of the token (default: valid until revoked)")
	c.Flags().StringArrayVar(&roles, "role", nil, "role and scope to limit the token to (repeatable)")
	c.Flags().StringVar(&text, "description", "", "description of the token's purpose")
	return func(ctx context.Context, args []string) error {
		order := api.TokenRequest{By: a.by, Description: text}
		if ttl != 0 {
			order.TTL = ttl.String()
		}
		for _, r := range roles {
			g, err := access.ParseGrant(r)
			if err != nil {
				return fmt.Errorf("--role: %w", err)
			}
			order.Roles = append(order.Roles, api.Grant(g))
		}
		return do(ctx, a, post(path("access", "principals", args[0], "tokens"), order), func(w io.Writer, body *api.TokenBody) { fmt.Fprintln(w, body.Token) })
	}
}

func (a *app) listTokens(ctx context.Context, _ []string) error {
	body, err := a.access(ctx)
	if err != nil {
		return err
	}
	type row struct {
		Principal string `json:"principal"`
		api.TokenView
	}
	rows := []row{}
	for _, p := range body.Principals {
		for _, t := range p.Tokens {
			rows = append(rows, row{p.Name, t})
		}
	}
	return a.print(rows, func(w io.Writer) {
		t := &table{head: []string{"Token", "Principal", "Description", "Limited to", "Expires", "Last used", "Created by"}}
		for _, r := range rows {
			expires := "never"
			if !r.Expires.IsZero() {
				expires = when(r.Expires)
			}
			t.add(r.ID, r.Principal, dash(r.Description), grants(r.Roles), expires, usedAt(r.LastUsed), r.By)
		}
		t.write(w)
	})
}

func (a *app) breakGlassCommand() command {
	return command{
		use: "break-glass", short: "Manage single-use codes for emergency admin access",
		example: "  witnessctl access break-glass create --count 5\n  witnessctl access break-glass use --reason 'the identity provider is down'",
		sub: []command{
			{
				use: "create", changes: recorded, flags: a.newCodes, short: "Create new break-glass codes and invalidate all earlier codes",
				long: `Prints new single-use codes and invalidates all earlier codes. The codes cannot be
shown again. Print them on paper, and store them where you can reach them during a
network outage.`,
				example: "  witnessctl access break-glass create --count 5",
			},
			{
				use: "use", changes: needsReason, run: a.breakGlass, short: "Exchange a break-glass code for 30 minutes of admin access",
				long: `Reads a code from standard input and prints an admin token that is valid for 30 minutes.
The command works on any witness, even if SSO is down. Using a code raises an alert. If
the witness that you contact has no quorum, the token is read-only and is valid only on
that witness.`,
				example: "  witnessctl access break-glass use --by anna --reason 'the identity provider is down'",
			},
		},
	}
}

func (a *app) newCodes(c *cobra.Command) action {
	n := c.Flags().Int("count", 5, "number of codes to create (at most 50)")
	return func(ctx context.Context, _ []string) error {
		return do(ctx, a, post("/v1/access/break-glass", api.BreakGlassCodesRequest{Count: *n, By: a.by}), func(w io.Writer, body *api.BreakGlassCodesBody) {
			fmt.Fprintln(w, strings.Join(body.Codes, "\n"))
		})
	}
}

func (a *app) breakGlass(ctx context.Context, _ []string) error {
	fmt.Fprint(a.err, "Break-glass code: ")
	line, err := bufio.NewReader(io.LimitReader(a.stdin, 1000)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var body api.BreakGlassSession
	order := api.BreakGlassRequest{Code: strings.TrimSpace(line), By: a.by, Reason: a.reason}
	if err := a.send(ctx, post("/v1/access/break-glass/use", order), &body); err != nil {
		return err
	}
	if body.ReadOnly {
		fmt.Fprintln(a.err, "This witness has no quorum. Until the quorum is restored, the token is read-only and valid only on this witness.")
	}
	return a.print(body, func(w io.Writer) { fmt.Fprintln(w, body.Token) })
}
