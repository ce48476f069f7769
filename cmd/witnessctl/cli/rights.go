package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"quorate/witness"
	"quorate/witness/drift"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

// writeEntrants lists who could become a witness, if anybody could.
func writeEntrants(w io.Writer, list []witness.Entrant) {
	if len(list) == 0 {
		return
	}
	fmt.Fprintln(w, "These could come in as witnesses, and have not yet; `witnessctl member remove NAME` shuts a name out:")
	t := &table{head: []string{"Name", "Has", "Until", "By", "Asked from"}}
	for _, e := range list {
		t.add(cmp.Or(e.Name, "(anybody)"), e.Has, when(e.Until), dash(e.By), dash(e.From))
	}
	t.write(w)
}

// right is a row of a review for what opens a door and is no principal.
func right(name, kind, opens, used string, notes ...string) review {
	return review{Principal: name, Kind: kind, Roles: opens, Used: used, Reviewed: "-", Notes: append([]string{}, notes...)}
}

// certificateNote words a certificate for a review.
func certificateNote(c *witness.Certificate, standing string) string {
	note := fmt.Sprintf("certificate %.8s until %s", c.Serial, when(c.Until * 1000)[:10])
	if standing != witness.StandingCame && standing != "" {
		note += ": " + standing
	}
	return note
}

// otherRights returns all ways in beside the principals.
func (a *app) otherRights(ctx context.Context, access *httpapi.AccessBody, certs *httpapi.CertsBody) ([]review, error) {
	var out []review
	for _, e := range certs.Entrants {
		out = append(out, right(cmp.Or(e.Name, "(anybody)"), e.Has, "witness", "never", fmt.Sprintf("could come in until %s, by %s", when(e.Until), dash(e.By))))
	}
	for _, c := range certs.Certificates {
		note := certificateNote(c, certs.Standing[c.Serial])
		switch {
		case c.Kind == pki.KindQdevice:
			out = append(out, right(c.Name, "certificate", "quorum device", "-", note))
		case c.Kind == pki.KindPrincipal && !slices.ContainsFunc(access.Principals, func(p httpapi.PrincipalView) bool { return p.Name == c.Name }):
			out = append(out, right(c.Name, "certificate", "-", "-", note, "gets whatever this name is granted"))
		}
	}
	if access.Open {
		out = append(out, right(witness.AnonymousName, "anybody", witness.RoleAdmin, "-", "on ports in clear, until somebody is declared"))
	}
	for _, name := range access.OpenFor {
		out = append(out, right(witness.AnonymousName, "anybody", "cluster:"+name, "-", "on ports in clear, until it is closed"))
	}
	if access.Glass > 0 {
		out = append(out, right(witness.BreakGlassName, count(access.Glass, "code"), witness.RoleAdmin, "never"))
	}
	declared, err := a.config(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range declared.Config.Backup.Recipients {
		out = append(out, right(key, "backup key", "opens backups", "-", "they hold all secrets"))
	}
	local, err := a.localRights(ctx)
	return append(out, local...), err
}

// localRights returns what the witnesses grant by their own files, which may differ.
func (a *app) localRights(ctx context.Context) ([]review, error) {
	var body httpapi.DriftBody
	err := a.get(ctx, "/v1/drift", nil, &body)
	if api := new(httpapi.Error); errors.As(err, &api) && api.Code == witness.CodeNotFound {
		return nil, nil // an API without a witness around it has no files
	}
	var all []drift.Right
	at := map[drift.Right][]string{}
	for _, self := range body.Reports {
		for _, r := range self.Rights {
			if at[r] = append(at[r], self.Node); len(at[r]) == 1 {
				all = append(all, r)
			}
		}
	}
	var out []review
	for _, r := range all {
		out = append(out, right(r.Name, r.Kind, r.Opens, "-", "in the files of "+strings.Join(at[r], ", ")))
	}
	for _, f := range body.Findings {
		if f.ID == drift.Silent {
			out = append(out, right("(unknown)", "-", "-", "-", strings.Join(f.Nodes, ", ")+" does not answer: the keys in its files are not listed"))
		}
	}
	return out, err
}
