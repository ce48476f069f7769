package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/escape"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

// review is what a reviewer has to know of one principal, or of another way in.
type review struct {
	Principal string   `json:"principal"`
	Kind      string   `json:"kind"`
	Roles     string   `json:"roles"`
	Used      string   `json:"last_used"`
	Reviewed  string   `json:"last_review"`
	Notes     []string `json:"notes"`
}

func accessReviewCommand(a *app) *cobra.Command {
	var w who
	var unused, expiring time.Duration
	var certify, markdown bool
	c := &cobra.Command{
		Use: "review [NAME...]", Short: "Who can do what, who does not need it, what expires; --certify records that it is right",
		Long: `review lists what each principal can do, when it last came (to the hour), and what
deserves a look: principals and tokens that were not used for long, tokens that
expire soon or never, roles that open everything. Without names it adds every other
way in: invitations, certificates without a principal, break-glass codes, open
clusters, keys of backups, and the keys and users in the files of each witness.

With --certify it records, as an event, that you have looked at these principals
and found them right.`,
		Example: "  witnessctl access review --unused 2160h\n  witnessctl access review --markdown > review.md\n  witnessctl access review anna bob --certify --reason 'yearly review'",
		RunE: func(c *cobra.Command, args []string) error {
			if certify {
				if err := w.check(); err != nil {
					return err
				}
			}
			list, names, err := a.reviews(c.Context(), args, unused, expiring)
			if err != nil {
				return err
			}
			if certify {
				order := httpapi.ReviewOrder{Principals: names, ReasonOrder: httpapi.ReasonOrder{By: w.by, Reason: w.reason}}
				if err := a.post(c.Context(), "/v1/access/review", order, false, nil); err != nil {
					return err
				}
			}
			if markdown {
				writeMarkdown(a.out, list)
				return nil
			}
			return a.print(list, func(out io.Writer) {
				t := &table{head: []string{"Principal", "Kind", "Roles", "Last used", "Last review", "Look at"}}
				for _, r := range list {
					t.add(r.Principal, r.Kind, r.Roles, r.Used, r.Reviewed, dash(strings.Join(r.Notes, "; ")))
				}
				t.write(out)
				if certify {
					fmt.Fprintf(out, "recorded: %s certified\n", count(len(names), "principal"))
				}
			})
		},
	}
	c.Flags().DurationVar(&unused, "unused", 90*24*time.Hour, "point out what was not used for so long")
	c.Flags().DurationVar(&expiring, "expiring", 30*24*time.Hour, "point out what expires within this time")
	c.Flags().BoolVar(&certify, "certify", false, "record that you have looked at them and found them right")
	c.Flags().BoolVar(&markdown, "markdown", false, "write a table in Markdown")
	w.reasonFlags(c)
	return c
}

// reviews returns the rows about some principals, or about all rights; and the principals among them.
func (a *app) reviews(ctx context.Context, only []string, unused, expiring time.Duration) (list []review, names []string, err error) {
	body, err := a.access(ctx)
	if err != nil {
		return nil, nil, err
	}
	var certs httpapi.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &certs); err != nil {
		return nil, nil, err
	}
	certs.Certificates = slices.DeleteFunc(certs.Certificates, func(c *witness.Certificate) bool { return c.Until*1000 <= body.Now })
	for _, p := range body.Principals {
		if len(only) > 0 && !slices.Contains(only, p.Name) {
			continue
		}
		r := inspect(&p, body.Now, unused, expiring)
		for _, c := range certs.Certificates {
			if c.Kind == pki.KindPrincipal && c.Name == p.Name {
				r.Notes = append(r.Notes, certificateNote(c, certs.Standing[c.Serial]))
			}
		}
		list, names = append(list, r), append(names, p.Name)
	}
	switch {
	case len(only) > len(list):
		return nil, nil, errors.New("not all of them are declared; `witnessctl access list` shows who is")
	case len(only) > 0:
		return list, names, nil
	}
	others, err := a.otherRights(ctx, body, &certs)
	return append(list, others...), names, err
}

// inspect notes what deserves a look, at a time in Unix milliseconds.
func inspect(p *httpapi.PrincipalView, now int64, unused, expiring time.Duration) review {
	r := review{Principal: p.Name, Kind: kindOf(p), Roles: grants(p.Roles), Used: usedAt(p.Used), Reviewed: "never", Notes: []string{}}
	if p.Reviewed != 0 {
		r.Reviewed = when(p.Reviewed)[:10] + " by " + p.Reviewer
	}
	idle := func(used, made int64) bool { return now-max(used, made) > unused.Milliseconds() }
	if idle(p.Used, p.Made) {
		r.Notes = append(r.Notes, "not used for "+days(unused))
	}
	for _, g := range p.Roles {
		if g.String() == "admin" {
			r.Notes = append(r.Notes, "may do everything")
		}
	}
	if p.Kind == witness.Program && p.Owner == "" {
		r.Notes = append(r.Notes, "nobody answers for it (--owner)")
	}
	if others := slices.Concat(p.Certificates, p.Logins); len(others) > 0 {
		r.Notes = append(r.Notes, "comes in as "+strings.Join(others, ", ")+" too")
	}
	for _, t := range p.Tokens {
		switch {
		case t.Expires == 0:
			r.Notes = append(r.Notes, "token "+t.ID+" never expires")
		case t.Expires <= now:
			r.Notes = append(r.Notes, "token "+t.ID+" has expired")
		case t.Expires-now < expiring.Milliseconds():
			r.Notes = append(r.Notes, "token "+t.ID+" expires on "+when(t.Expires)[:10])
		}
		if idle(t.Used, t.Made) {
			r.Notes = append(r.Notes, "token "+t.ID+" not used for "+days(unused))
		} else if t.Used == 0 {
			r.Notes = append(r.Notes, "token "+t.ID+" was never used")
		}
	}
	return r
}

func days(d time.Duration) string { return count(int(d/(24*time.Hour)), "day") }

func writeMarkdown(w io.Writer, list []review) {
	fmt.Fprint(w, "| Principal | Kind | Roles | Last used | Last review | Look at |\n|---|---|---|---|---|---|\n")
	for _, r := range list {
		for _, text := range []string{r.Principal, r.Kind, r.Roles, r.Used, r.Reviewed, strings.Join(r.Notes, "; ")} {
			fmt.Fprintf(w, "| %s ", escape.Markdown(text))
		}
		fmt.Fprintln(w, "|")
	}
}
