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
		example: "  witnessctl access token create patroni-demo --description 'Patroni of demo'\n" +
			"  witnessctl access token list",
		sub: []command{
			{
				use:     "create NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.createToken,
				short:   "Create an access token for a user or service account",
				long: `Creates a token and prints it. The token cannot be shown again, because the witnesses
store only its hash. Use --role to limit the token to certain roles. A token never has more
permissions than the user or service account that owns it.`,
				example: "  witnessctl access token create patroni-demo --description 'Patroni of demo'\n" +
					"  witnessctl access token create anna --ttl 12h --role 'viewer site=north'",
			},
			{use: "list", run: a.listTokens, short: "List all tokens without their secrets"},
			{
				use:     "revoke ID",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				run:     a.deleteAccessObject("tokens"),
				short:   "Revoke a token immediately on all witnesses",
				example: "  witnessctl access token revoke k3jx7qpw2a --reason 'leaked in a chat'",
			},
		},
	}
}

// createToken defines the flags of `access token create` and returns its action, which creates a
// token for a principal and prints it.
func (a *app) createToken(c *cobra.Command) action {
	var description string
	var ttl time.Duration
	var roles []string
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime of the token (default: valid until revoked)")
	c.Flags().StringArrayVar(&roles, "role", nil, "limit the token to the given role, such as viewer or 'viewer "+
		"site=north' (repeatable)")
	c.Flags().StringVar(&description, "description", "", "description of the token's purpose")
	return func(ctx context.Context, args []string) error {
		tokenRequest := api.TokenRequest{By: a.by, Description: description}
		if ttl != 0 {
			tokenRequest.TTL = ttl.String()
		}
		for _, r := range roles {
			g, err := access.ParseGrant(r)
			if err != nil {
				return fmt.Errorf("--role: %w", err)
			}
			tokenRequest.Roles = append(tokenRequest.Roles, api.Grant(g))
		}
		request := postCall(apiPath("access", "principals", args[0], "tokens"), tokenRequest)
		return sendAndPrint(ctx, a, request, func(w io.Writer, body *api.TokenBody) { fmt.Fprintln(w, body.Token) })
	}
}

// listTokens runs `access token list`, which prints the tokens of all principals without their
// secrets.
func (a *app) listTokens(ctx context.Context, _ []string) error {
	body, err := a.fetchAccess(ctx)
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
		t := &table{
			head: []string{"Token", "Principal", "Description", "Limited to", "Expires", "Last used", "Created by"},
		}
		for _, r := range rows {
			expires := "never"
			if !r.Expires.IsZero() {
				expires = formatTime(r.Expires)
			}
			lastUsed := formatLastUsed(r.LastUsed)
			t.add(r.ID, r.Principal, orDash(r.Description), formatGrants(r.Roles), expires, lastUsed, r.By)
		}
		t.write(w)
	})
}

func (a *app) breakGlassCommand() command {
	return command{
		use: "break-glass", short: "Manage single-use codes for emergency admin access",
		example: "  witnessctl access break-glass create --count 5\n" +
			"  witnessctl access break-glass use --reason 'the identity provider is down'",
		sub: []command{
			{
				use:     "create",
				changes: reasonOptional,
				flags:   a.createBreakGlassCodes,
				short:   "Create new break-glass codes and invalidate all earlier codes",
				long: `Prints new single-use codes and invalidates all earlier codes. The codes cannot be
shown again. Print them on paper, and store them where you can reach them during a
network outage.`,
				example: "  witnessctl access break-glass create --count 5",
			},
			{
				use:     "use",
				changes: reasonRequired,
				run:     a.useBreakGlassCode,
				short:   "Exchange a break-glass code for 30 minutes of admin access",
				long: `Reads a code from standard input and prints an admin token that is valid for 30 minutes.
The command works on any witness, even if SSO is down. Using a code raises an alert. If
the witness that you contact has no quorum, the token is read-only and is valid only on
that witness.`,
				example: "  witnessctl access break-glass use --by anna --reason 'the identity provider is down'",
			},
		},
	}
}

// createBreakGlassCodes defines the flags of `access break-glass create` and returns its action,
// which replaces all break-glass codes and prints the new ones.
func (a *app) createBreakGlassCodes(c *cobra.Command) action {
	n := c.Flags().Int("count", 5, "number of codes to create (at most 50)")
	return func(ctx context.Context, _ []string) error {
		return sendAndPrint(ctx, a, postCall("/v1/access/break-glass", api.BreakGlassCodesRequest{Count: *n, By: a.by}),
			func(w io.Writer, body *api.BreakGlassCodesBody) {
				fmt.Fprintln(w, strings.Join(body.Codes, "\n"))
			})
	}
}

// useBreakGlassCode runs `access break-glass use`. It reads a single-use emergency code from
// standard input, exchanges it for an admin token, and prints the token.
func (a *app) useBreakGlassCode(ctx context.Context, _ []string) error {
	fmt.Fprint(a.err, "Break-glass code: ")
	line, err := bufio.NewReader(io.LimitReader(a.stdin, 1000)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var body api.BreakGlassSession
	request := api.BreakGlassRequest{Code: strings.TrimSpace(line), By: a.by, Reason: a.reason}
	if err := a.send(ctx, postCall("/v1/access/break-glass/use", request), &body); err != nil {
		return err
	}
	if body.ReadOnly {
		writeLine(a.err, "This witness has no quorum (it cannot reach a majority of the witnesses). Until the "+
			"quorum is restored, the token gives only read access, and only on this witness.")
	}
	return a.print(body, func(w io.Writer) { fmt.Fprintln(w, body.Token) })
}
