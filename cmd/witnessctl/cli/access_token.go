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
	verify := a.verifyEpochCommand() // who has the token of an epoch looks for it here, too
	verify.hidden = true
	return command{
		use: "token", short: "Secrets by which principals are known",
		example: "  witnessctl token new patroni-demo --text 'Patroni of demo'\n  witnessctl token list",
		sub: []command{
			{
				use: "new NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.newToken, short: "Make a token for a principal; it is shown once",
				long: `new makes a token and prints it. Nobody can show it again: only a hash is kept.

With --role the token may do less than its principal: only what both allow.`,
				example: "  witnessctl token new patroni-demo --text 'Patroni of demo'\n  witnessctl token new anna --ttl 12h --role 'viewer site=north'",
			},
			{use: "list", run: a.listTokens, short: "All tokens, without their secrets"},
			{
				use: "revoke ID", args: cobra.ExactArgs(1), changes: needsReason, run: a.drop("tokens"), short: "Make a token worthless, on every witness at once",
				example: "  witnessctl token revoke k3jx7qpw2a --reason 'it was in a chat'",
			},
			verify,
		},
	}
}

func (a *app) newToken(c *cobra.Command) action {
	var text string
	var ttl time.Duration
	var roles []string
	c.Flags().DurationVar(&ttl, "ttl", 0, "how long it is good (default: until it is revoked)")
	c.Flags().StringArrayVar(&roles, "role", nil, "narrow it to this role, with its scope; may be repeated")
	c.Flags().StringVar(&text, "text", "", "what it is for")
	return func(ctx context.Context, args []string) error {
		order := api.TokenOrder{By: a.by, Text: text}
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
		t := &table{head: []string{"Token", "Principal", "For", "Only", "Expires", "Last used", "Made by"}}
		for _, r := range rows {
			expires := "never"
			if !r.Expires.IsZero() {
				expires = when(r.Expires)
			}
			t.add(r.ID, r.Principal, dash(r.Text), grants(r.Roles), expires, usedAt(r.Used), r.By)
		}
		t.write(w)
	})
}

func (a *app) breakGlassCommand() command {
	return command{
		use: "break-glass", short: "Codes that open the door when nothing else does",
		example: "  witnessctl break-glass new --count 5\n  witnessctl break-glass use --reason 'the identity provider is down'",
		sub: []command{
			{
				use: "new", changes: recorded, flags: a.newCodes, short: "Make new codes, each for one use; all earlier ones are void",
				long: `new prints codes, each for one use, and makes all earlier ones void. Nobody can show
them again. Print them, and keep them where you get without any network.`,
				example: "  witnessctl break-glass new --count 5",
			},
			{
				use: "use", changes: needsReason, run: a.breakGlass, short: "Trade a code, read from standard input, for half an hour as admin",
				long: `use reads a code from standard input and prints a token that may do everything for
half an hour. It works on any witness, without an identity provider, and raises an
alert. On a witness without a quorum the token is for reading, there alone.`,
				example: "  witnessctl break-glass use --by anna --reason 'the identity provider is down'",
			},
		},
	}
}

func (a *app) newCodes(c *cobra.Command) action {
	n := c.Flags().Int("count", 5, "how many, up to 50")
	return func(ctx context.Context, _ []string) error {
		return do(ctx, a, post("/v1/access/break-glass", api.BreakGlassCodesOrder{Count: *n, By: a.by}), func(w io.Writer, body *api.BreakGlassCodesBody) {
			fmt.Fprintln(w, strings.Join(body.Codes, "\n"))
		})
	}
}

func (a *app) breakGlass(ctx context.Context, _ []string) error {
	fmt.Fprint(a.err, "code: ")
	line, err := bufio.NewReader(io.LimitReader(a.stdin, 1000)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var body api.BreakGlassSession
	order := api.BreakGlassOrder{Code: strings.TrimSpace(line), By: a.by, Reason: a.reason}
	if err := a.send(ctx, post("/v1/access/break-glass/use", order), &body); err != nil {
		return err
	}
	if body.ReadOnly {
		fmt.Fprintln(a.err, "this witness has no quorum: the token is for reading, here alone, until it has one")
	}
	return a.print(body, func(w io.Writer) { fmt.Fprintln(w, body.Token) })
}
