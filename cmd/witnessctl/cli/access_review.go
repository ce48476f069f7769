package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
)

// review is what a reviewer has to know of one principal, or of another way in.
type review struct {
	Principal  string   `json:"principal"`
	Kind       string   `json:"kind"`
	Roles      string   `json:"roles"`
	LastUsed   string   `json:"last_used"`
	LastReview string   `json:"last_review"`
	Notes      []string `json:"notes"`
}

func (a *app) review(c *cobra.Command) action {
	var unused, expiring time.Duration
	var certify, markdown bool
	c.Flags().DurationVar(&unused, "unused", 90*24*time.Hour, "report principals and tokens that have been unused for this long")
	c.Flags().DurationVar(&expiring, "expiring", 30*24*time.Hour, "report tokens that expire within this time")
	c.Flags().BoolVar(&certify, "certify", false, "record in the audit log that you have reviewed and approved these principals (needs --reason)")
	c.Flags().BoolVar(&markdown, "markdown", false, "print the table as Markdown")
	return func(ctx context.Context, args []string) error {
		if certify && strings.TrimSpace(a.reason) == "" {
			return errNoReason
		}
		list, names, err := a.reviews(ctx, args, unused, expiring)
		if err != nil {
			return err
		}
		if certify {
			order := api.AccessReviewRequest{Principals: names, ReasonRequest: api.ReasonRequest{By: a.by, Reason: a.reason}}
			if err := a.send(ctx, post("/v1/access/review", order), nil); err != nil {
				return err
			}
		}
		if markdown {
			writeMarkdown(a.out, list)
			return nil
		}
		return a.print(list, func(out io.Writer) {
			t := &table{head: []string{"Principal", "Kind", "Roles", "Last used", "Last review", "Findings"}}
			for _, r := range list {
				t.add(r.Principal, r.Kind, r.Roles, r.LastUsed, r.LastReview, dash(strings.Join(r.Notes, "; ")))
			}
			t.write(out)
			if certify {
				fmt.Fprintf(out, "Recorded your review of %s in the audit log.\n", count(len(names), "principal"))
			}
		})
	}
}

// reviews returns the rows about some principals, or about all rights; and the principals among them.
func (a *app) reviews(ctx context.Context, only []string, unused, expiring time.Duration) (list []review, names []string, err error) {
	body, err := a.access(ctx)
	if err != nil {
		return nil, nil, err
	}
	var certs api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &certs); err != nil {
		return nil, nil, err
	}
	certs.Certificates = slices.DeleteFunc(certs.Certificates, func(c *api.Certificate) bool { return !c.NotAfter.After(body.Now) })
	for _, p := range body.Principals {
		if len(only) > 0 && !slices.Contains(only, p.Name) {
			continue
		}
		r := inspect(&p, body.Now, unused, expiring)
		for _, c := range certs.Certificates {
			if c.Kind == pki.KindPrincipal && c.Name == p.Name {
				r.Notes = append(r.Notes, certificateNote(c, certs.OwnerStatus[c.Serial]))
			}
		}
		list, names = append(list, r), append(names, p.Name)
	}
	switch {
	case len(only) > len(list):
		return nil, nil, errors.New("at least one of the given principals does not exist. List the principals with `witnessctl access list`")
	case len(only) > 0:
		return list, names, nil
	}
	others, err := a.otherRights(ctx, body, &certs)
	return append(list, others...), names, err
}

// inspect lists what a reviewer should check about a principal.
func inspect(p *api.PrincipalView, now time.Time, unused, expiring time.Duration) review {
	r := review{Principal: p.Name, Kind: kindOf(p), Roles: grants(p.Roles), LastUsed: usedAt(p.LastUsed), LastReview: "never", Notes: []string{}}
	if !p.Reviewed.IsZero() {
		r.LastReview = when(p.Reviewed)[:10] + " by " + p.Reviewer
	}
	idle := func(used, made time.Time) bool { return now.Sub(used) > unused && now.Sub(made) > unused }
	if idle(p.LastUsed, p.Created) {
		r.Notes = append(r.Notes, "not used for "+days(unused))
	}
	for _, g := range p.Roles {
		if g.String() == "admin" {
			r.Notes = append(r.Notes, "has unrestricted admin access")
		}
		if name, ofCluster := access.Grant(g).RoleCluster(); ofCluster && g.Member == "" {
			r.Notes = append(r.Notes, "can act as any member of "+name+" (limit it with --member)")
		}
	}
	if p.Kind == access.KindServiceAccount && p.Owner == "" {
		r.Notes = append(r.Notes, "has no owner (name a responsible user with `witnessctl access grant --owner`)")
	}
	if others := slices.Concat(p.Certificates, p.Logins); len(others) > 0 {
		r.Notes = append(r.Notes, "can also authenticate as "+strings.Join(others, ", "))
	}
	for _, t := range p.Tokens {
		switch {
		case t.Expires.IsZero():
			r.Notes = append(r.Notes, "token "+t.ID+" never expires")
		case !t.Expires.After(now):
			r.Notes = append(r.Notes, "token "+t.ID+" has expired")
		case t.Expires.Sub(now) < expiring:
			r.Notes = append(r.Notes, "token "+t.ID+" expires on "+when(t.Expires)[:10])
		}
		if idle(t.LastUsed, t.Created) {
			r.Notes = append(r.Notes, "token "+t.ID+" was not used for "+days(unused))
		} else if t.LastUsed.IsZero() {
			r.Notes = append(r.Notes, "token "+t.ID+" was never used")
		}
	}
	return r
}

func days(d time.Duration) string { return count(int(d/(24*time.Hour)), "day") }

func writeMarkdown(w io.Writer, list []review) {
	fmt.Fprint(w, "| Principal | Kind | Roles | Last used | Last review | Findings |\n|---|---|---|---|---|---|\n")
	for _, r := range list {
		for _, text := range []string{r.Principal, r.Kind, r.Roles, r.LastUsed, r.LastReview, strings.Join(r.Notes, "; ")} {
			fmt.Fprintf(w, "| %s ", escape.Markdown(text))
		}
		fmt.Fprintln(w, "|")
	}
}

// right is a row of a review for what opens a door and is no principal.
func right(name, kind, opens, used string, notes ...string) review {
	return review{Principal: name, Kind: kind, Roles: opens, LastUsed: used, LastReview: "-", Notes: append([]string{}, notes...)}
}

// certificateNote words a certificate for a review.
func certificateNote(c *api.Certificate, standing string) string {
	note := fmt.Sprintf("certificate %.8s valid until %s", c.Serial, when(c.NotAfter)[:10])
	if standing != witness.CertificateConnected && standing != "" {
		note += " (owner status: " + standing + ")"
	}
	return note
}

// otherRights returns all ways in beside the principals.
func (a *app) otherRights(ctx context.Context, ac *api.AccessBody, certs *api.CertsBody) ([]review, error) {
	var out []review
	for _, e := range certs.PendingWitnesses {
		out = append(out, right(cmp.Or(e.Name, "(any name)"), e.Credential, "witness", "never", fmt.Sprintf("lets a machine join as a witness until %s (issued by %s)", when(e.ExpiresAt), dash(e.By))))
	}
	for _, c := range certs.Certificates {
		note := certificateNote(c, certs.OwnerStatus[c.Serial])
		switch {
		case c.Kind == pki.KindQdevice:
			out = append(out, right(c.Name, "certificate", "quorum device", "-", note))
		case c.Kind == pki.KindPrincipal && !slices.ContainsFunc(ac.Principals, func(p api.PrincipalView) bool { return p.Name == c.Name }):
			out = append(out, right(c.Name, "certificate", "-", "-", note, "no principal has this name, but the certificate would give access if such a principal were created"))
		}
	}
	if ac.AccessControlDisabled {
		out = append(out, right(access.AnonymousName, "any client", access.RoleAdmin, "-", "has access through unencrypted ports until the first user or service account is created"))
	}
	for _, name := range ac.UnenforcedClusters {
		out = append(out, right(access.AnonymousName, "any client", "cluster:"+name, "-", "allowed on unencrypted ports until access control is enforced for this cluster"))
	}
	if ac.BreakGlassCodes > 0 {
		out = append(out, right(access.BreakGlassName, count(ac.BreakGlassCodes, "code"), access.RoleAdmin, "never"))
	}
	declared, err := a.config(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range declared.Config.Backup.Recipients {
		out = append(out, right(key, "backup key", "decrypts backups", "-", "this key gives access to all secrets, because backups contain them"))
	}
	local, err := a.localRights(ctx)
	return append(out, local...), err
}

// localRights returns what the witnesses grant by their own files, which may differ.
func (a *app) localRights(ctx context.Context) ([]review, error) {
	var body adminapi.DriftBody
	err := a.get(ctx, "/v1/drift", nil, &body)
	if codeOf(err) == api.CodeNotFound {
		return nil, nil // an API without a witness around it has no files
	}
	var all []drift.LocalCredential
	at := map[drift.LocalCredential][]string{}
	for _, self := range body.Reports {
		for _, r := range self.LocalCredentials {
			if at[r] = append(at[r], self.Node); len(at[r]) == 1 {
				all = append(all, r)
			}
		}
	}
	var out []review
	for _, r := range all {
		out = append(out, right(r.Name, r.Kind, r.Grants, "-", "defined in the local files of "+strings.Join(at[r], ", ")))
	}
	for _, f := range body.Findings {
		if f.ID == drift.IDUnreachable {
			out = append(out, right("(unknown)", "-", "-", "-", strings.Join(f.Witnesses, ", ")+" is unreachable, so the keys and users in its local files are missing from this review"))
		}
	}
	return out, err
}
