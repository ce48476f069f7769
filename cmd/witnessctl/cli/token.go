package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

func tokenCommand(a *app) *cobra.Command {
	verify := epochVerifyCommand(a) // who has the token of an epoch looks for it here, too
	verify.Hidden = true
	return group("token", "Secrets by which principals are known", "  witnessctl token new patroni-demo --text 'Patroni of demo'\n  witnessctl token list",
		tokenNewCommand(a), tokenListCommand(a), tokenRevokeCommand(a), verify)
}

func tokenNewCommand(a *app) *cobra.Command {
	var by, text string
	var ttl time.Duration
	var roles []string
	c := &cobra.Command{
		Use: "new NAME", Short: "Make a token for a principal; it is shown once",
		Long: `new makes a token and prints it. Nobody can show it again: only a hash is kept.

With --role the token may do less than its principal: only what both allow.`,
		Example: "  witnessctl token new patroni-demo --text 'Patroni of demo'\n  witnessctl token new anna --ttl 12h --role 'viewer site=north'",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			order := httpapi.TokenOrder{By: by, Text: text}
			if ttl != 0 {
				order.TTL = ttl.String()
			}
			for _, r := range roles {
				g, err := witness.ParseGrant(r)
				if err != nil {
					return fmt.Errorf("--role: %w", err)
				}
				order.Roles = append(order.Roles, g)
			}
			var body httpapi.TokenBody
			if err := a.post(c.Context(), path("access", "principals", args[0], "tokens"), order, false, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) { fmt.Fprintln(w, body.Token) })
		},
	}
	c.Flags().DurationVar(&ttl, "ttl", 0, "how long it is good (default: until it is revoked)")
	c.Flags().StringArrayVar(&roles, "role", nil, "narrow it to this role, with its scope; may be repeated")
	c.Flags().StringVar(&text, "text", "", "what it is for")
	c.Flags().StringVar(&by, "by", defaultBy(), "who asks, for the record")
	return c
}

func tokenListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "All tokens, without their secrets", Example: "  witnessctl token list", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			body, err := a.access(c.Context())
			if err != nil {
				return err
			}
			type row struct {
				Principal string `json:"principal"`
				httpapi.TokenView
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
					if r.Expires != 0 {
						expires = when(r.Expires)
					}
					t.add(r.ID, r.Principal, dash(r.Text), grants(r.Roles), expires, usedAt(r.Used), r.By)
				}
				t.write(w)
			})
		},
	}
}

func tokenRevokeCommand(a *app) *cobra.Command {
	var w who
	c := &cobra.Command{
		Use: "revoke ID", Short: "Make a token worthless, on every witness at once",
		Example: "  witnessctl token revoke k3jx7qpw2a --reason 'it was in a chat'", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return a.drop(c.Context(), &w, "tokens", args[0]) },
	}
	w.reasonFlags(c)
	return c
}

func breakGlassCommand(a *app) *cobra.Command {
	return group("break-glass", "Codes that open the door when nothing else does", "  witnessctl break-glass new --count 5\n  witnessctl break-glass use --reason 'the identity provider is down'",
		glassNewCommand(a), glassUseCommand(a))
}

func glassNewCommand(a *app) *cobra.Command {
	var order httpapi.GlassOrder
	c := &cobra.Command{
		Use: "new", Short: "Make new codes, each for one use; all earlier ones are void",
		Long: `new prints codes, each for one use, and makes all earlier ones void. Nobody can show
them again. Print them, and keep them where you get without any network.`,
		Example: "  witnessctl break-glass new --count 5", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.GlassBody
			if err := a.post(c.Context(), "/v1/access/break-glass", order, false, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) { fmt.Fprintln(w, strings.Join(body.Codes, "\n")) })
		},
	}
	c.Flags().IntVar(&order.Count, "count", 5, "how many, up to 50")
	c.Flags().StringVar(&order.By, "by", defaultBy(), "who asks, for the record")
	return c
}

func glassUseCommand(a *app) *cobra.Command {
	var w who
	c := &cobra.Command{
		Use: "use", Short: "Trade a code, read from standard input, for half an hour as admin",
		Long: `use reads a code from standard input and prints a token that may do everything for
half an hour. It works on any witness, without an identity provider, and raises an
alert. On a witness without a quorum the token is for reading, there alone.`,
		Example: "  witnessctl break-glass use --by anna --reason 'the identity provider is down'", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := w.check(); err != nil {
				return err
			}
			fmt.Fprint(a.err, "code: ")
			line, err := bufio.NewReader(io.LimitReader(a.stdin, 1000)).ReadString('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			var body httpapi.BreakGlassSession
			order := httpapi.BreakGlassOrder{Code: strings.TrimSpace(line), By: w.by, Reason: w.reason}
			if err := a.post(c.Context(), "/v1/access/break-glass/use", order, false, &body); err != nil {
				return err
			}
			if body.ReadOnly {
				fmt.Fprintln(a.err, "this witness has no quorum: the token is for reading, here alone, until it has one")
			}
			return a.print(body, func(w io.Writer) { fmt.Fprintln(w, body.Token) })
		},
	}
	w.reasonFlags(c)
	return c
}
