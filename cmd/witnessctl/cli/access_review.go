package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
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

// reviewRow is one row of an access review. It describes a principal (a user or a service account),
// or another way to gain access, such as a backup key.
type reviewRow struct {
	Principal  string   `json:"principal"`
	Kind       string   `json:"kind"`
	Roles      string   `json:"roles"`
	LastUsed   string   `json:"last_used"`
	LastReview string   `json:"last_review"`
	Notes      []string `json:"notes"`
}

// reviewAccess defines the flags of `access review` and returns its action, which lists who has
// access. With --certify, the action also records the review in the audit log.
func (a *app) reviewAccess(c *cobra.Command) action {
	var unused, expiring time.Duration
	var certify, markdown bool
	c.Flags().DurationVar(&unused, "unused", 90*24*time.Hour,
		"report accounts and tokens that have been unused for the given duration")
	c.Flags().DurationVar(&expiring, "expiring", 30*24*time.Hour, "report tokens that expire within the given duration")
	c.Flags().BoolVar(&certify, "certify", false,
		"record in the audit log that you have reviewed and approved the access of the listed accounts. "+
			"Requires --reason")
	c.Flags().BoolVar(&markdown, "markdown", false, "print the table as Markdown")
	return func(ctx context.Context, args []string) error {
		if certify && strings.TrimSpace(a.reason) == "" {
			return errNoReason
		}
		list, names, err := a.buildReviewRows(ctx, args, unused, expiring)
		if err != nil {
			return err
		}
		if certify {
			request := api.AccessReviewRequest{
				Principals:    names,
				ReasonRequest: api.ReasonRequest{By: a.by, Reason: a.reason},
			}
			if err := a.send(ctx, postCall("/v1/access/review", request), nil); err != nil {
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
				t.add(r.Principal, r.Kind, r.Roles, r.LastUsed, r.LastReview, orDash(strings.Join(r.Notes, "; ")))
			}
			t.write(out)
			if certify {
				fmt.Fprintf(out, "Recorded your review of %s in the audit log.\n", formatCount(len(names), "principal"))
			}
		})
	}
}

// buildReviewRows returns one row for each principal in only. If only is empty, it returns rows for
// all principals and for every other way to gain access. names lists the principals that have a
// row.
//
// A credential is reported if it has been idle for longer than unused, or if it expires within
// expiring.
func (a *app) buildReviewRows(
	ctx context.Context, only []string, unused, expiring time.Duration,
) (list []reviewRow, names []string, err error) {
	body, err := a.fetchAccess(ctx)
	if err != nil {
		return nil, nil, err
	}
	var certs api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &certs); err != nil {
		return nil, nil, err
	}
	certs.Certificates = slices.DeleteFunc(certs.Certificates, func(c *api.Certificate) bool {
		return !c.NotAfter.After(body.Now)
	})
	for _, p := range body.Principals {
		if len(only) > 0 && !slices.Contains(only, p.Name) {
			continue
		}
		r := reviewPrincipal(&p, body.Now, unused, expiring)
		for _, c := range certs.Certificates {
			if c.Kind == pki.KindPrincipal && c.Name == p.Name {
				r.Notes = append(r.Notes, formatCertificateNote(c, certs.OwnerStatus[c.Serial]))
			}
		}
		list = append(list, r)
		names = append(names, p.Name)
	}
	unknown := slices.DeleteFunc(slices.Clone(only), func(name string) bool { return slices.Contains(names, name) })
	slices.Sort(unknown)
	switch {
	case len(unknown) > 0:
		return nil, nil, fmt.Errorf("no user or service account is named %s. "+
			"List the accounts with `witnessctl access list`",
			strings.Join(mapSlice(slices.Compact(unknown), strconv.Quote), " or "))
	case len(only) > 0:
		return list, names, nil
	}
	others, err := a.reviewNonPrincipalAccess(ctx, body, &certs)
	return append(list, others...), names, err
}

// reviewPrincipal returns the row of a principal, with notes on what a reviewer should check: lack
// of use, broad roles, a missing owner, and tokens that are idle or about to expire.
func reviewPrincipal(principal *api.PrincipalView, now time.Time, unused, expiring time.Duration) reviewRow {
	row := reviewRow{
		Principal:  principal.Name,
		Kind:       formatPrincipalKind(principal),
		Roles:      formatGrants(principal.Roles),
		LastUsed:   formatLastUsed(principal.LastUsed),
		LastReview: "never",
		Notes:      []string{},
	}
	if !principal.Reviewed.IsZero() {
		row.LastReview = formatTime(principal.Reviewed)[:10] + " by " + principal.Reviewer
	}
	isIdle := func(used, created time.Time) bool { return now.Sub(used) > unused && now.Sub(created) > unused }
	if isIdle(principal.LastUsed, principal.Created) {
		row.Notes = append(row.Notes, "not used for "+formatDays(unused))
	}
	for _, g := range principal.Roles {
		if g.String() == "admin" {
			row.Notes = append(row.Notes, "has unrestricted admin access")
		}
		if name, ofCluster := access.Grant(g).RoleCluster(); ofCluster && g.Member == "" {
			row.Notes = append(row.Notes, "can act as any member of cluster "+name+" (limit it with --member)")
		}
	}
	if principal.Kind == access.KindServiceAccount && principal.Owner == "" {
		row.Notes = append(row.Notes, "has no owner (name a responsible user with `witnessctl access grant --owner`)")
	}
	if others := slices.Concat(principal.Certificates, principal.Logins); len(others) > 0 {
		row.Notes = append(row.Notes,
			"can also log in with these certificate names or SSO identities: "+strings.Join(others, ", "))
	}
	for _, token := range principal.Tokens {
		switch {
		case token.Expires.IsZero():
			row.Notes = append(row.Notes, "token "+token.ID+" never expires")
		case !token.Expires.After(now):
			row.Notes = append(row.Notes, "token "+token.ID+" has expired")
		case token.Expires.Sub(now) < expiring:
			row.Notes = append(row.Notes, "token "+token.ID+" expires on "+formatTime(token.Expires)[:10])
		}
		if isIdle(token.LastUsed, token.Created) {
			row.Notes = append(row.Notes, "token "+token.ID+" was not used for "+formatDays(unused))
		} else if token.LastUsed.IsZero() {
			row.Notes = append(row.Notes, "token "+token.ID+" was never used")
		}
	}
	return row
}

func formatDays(d time.Duration) string { return formatCount(int(d/(24*time.Hour)), "day") }

// writeMarkdown prints the rows of a review as a Markdown table.
func writeMarkdown(w io.Writer, list []reviewRow) {
	fmt.Fprint(w, "| Principal | Kind | Roles | Last used | Last review | Findings |\n|---|---|---|---|---|---|\n")
	for _, r := range list {
		for _, text := range []string{
			r.Principal, r.Kind, r.Roles, r.LastUsed, r.LastReview, strings.Join(r.Notes, "; "),
		} {
			fmt.Fprintf(w, "| %s ", escape.Markdown(text))
		}
		fmt.Fprintln(w, "|")
	}
}

// newNonPrincipalRow returns a review row for a way to gain access that is not a principal. roles
// describes the access that it gives.
func newNonPrincipalRow(name, kind, roles, used string, notes ...string) reviewRow {
	return reviewRow{
		Principal:  name,
		Kind:       kind,
		Roles:      roles,
		LastUsed:   used,
		LastReview: "-",
		Notes:      append([]string{}, notes...),
	}
}

// formatCertificateNote describes a certificate for a review. It includes the status of the
// certificate's owner unless the owner is connected or the status is unknown.
func formatCertificateNote(c *api.Certificate, ownerStatus string) string {
	note := fmt.Sprintf("certificate %.8s valid until %s", c.Serial, formatTime(c.NotAfter)[:10])
	if ownerStatus != witness.CertificateConnected && ownerStatus != "" {
		note += " (owner status: " + ownerStatus + ")"
	}
	return note
}

// reviewNonPrincipalAccess returns a row for each way to gain access other than a principal:
// witness invitations, certificates without a principal, unauthenticated access, break-glass codes,
// backup keys, and credentials in the local files of the witnesses.
func (a *app) reviewNonPrincipalAccess(
	ctx context.Context, accessState *api.AccessBody, certs *api.CertsBody,
) ([]reviewRow, error) {
	var out []reviewRow
	for _, e := range certs.PendingWitnesses {
		note := fmt.Sprintf("lets a machine join as a witness until %s (issued by %s)",
			formatTime(e.ExpiresAt), orDash(e.By))
		out = append(out, newNonPrincipalRow(cmp.Or(e.Name, "(any name)"), e.Credential, "witness", "never", note))
	}
	for _, c := range certs.Certificates {
		note := formatCertificateNote(c, certs.OwnerStatus[c.Serial])
		isOwner := func(p api.PrincipalView) bool { return p.Name == c.Name }
		switch {
		case c.Kind == pki.KindQdevice:
			out = append(out, newNonPrincipalRow(c.Name, "certificate", "quorum device", "-", note))
		case c.Kind == pki.KindPrincipal && !slices.ContainsFunc(accessState.Principals, isOwner):
			out = append(out, newNonPrincipalRow(c.Name, "certificate", "-", "-", note,
				"no account has this name. Do not create one, because anyone with this certificate could log in to it"))
		}
	}
	if accessState.AccessControlDisabled {
		out = append(out, newNonPrincipalRow(access.AnonymousName, "any client", access.RoleAdmin, "-",
			"has admin access on unencrypted ports until you create the first user or service account"))
	}
	for _, name := range accessState.UnenforcedClusters {
		out = append(out, newNonPrincipalRow(access.AnonymousName, "any client", "cluster:"+name, "-",
			"can connect without credentials on unencrypted ports until you run `witnessctl access enforce`"))
	}
	if accessState.BreakGlassCodes > 0 {
		out = append(out, newNonPrincipalRow(access.BreakGlassName, formatCount(accessState.BreakGlassCodes, "code"),
			access.RoleAdmin, "never"))
	}
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range current.Config.Backup.Recipients {
		out = append(out, newNonPrincipalRow(key, "backup key", "decrypts backups", "-",
			"anyone with the private key can decrypt the backups, which contain all secrets"))
	}
	local, err := a.reviewLocalCredentials(ctx)
	return append(out, local...), err
}

// reviewLocalCredentials returns a row for each credential that is defined in the local files of a
// witness. These files can differ between witnesses, so each row names the witnesses that have the
// credential. An unreachable witness gets a row too, because its credentials are unknown.
func (a *app) reviewLocalCredentials(ctx context.Context) ([]reviewRow, error) {
	var body adminapi.DriftBody
	err := a.get(ctx, "/v1/drift", nil, &body)
	if apiErrorCode(err) == api.CodeNotFound {
		return nil, nil // A standalone witness does not serve /v1/drift.
	}
	var all []drift.LocalCredential
	definedOn := map[drift.LocalCredential][]string{}
	for _, report := range body.Reports {
		for _, r := range report.LocalCredentials {
			if definedOn[r] = append(definedOn[r], report.Node); len(definedOn[r]) == 1 {
				all = append(all, r)
			}
		}
	}
	var out []reviewRow
	for _, r := range all {
		out = append(out, newNonPrincipalRow(r.Name, r.Kind, r.Grants, "-",
			"defined in the local configuration files of "+strings.Join(definedOn[r], ", ")))
	}
	for _, f := range body.Findings {
		if f.ID == drift.IDUnreachable {
			out = append(out, newNonPrincipalRow("(unknown)", "-", "-", "-",
				"this review may be incomplete. It omits any credentials in the configuration files of these "+
					"unreachable witnesses: "+
					strings.Join(f.Witnesses, ", ")))
		}
	}
	return out, err
}
