package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"quorate/witness/access"
	"quorate/witness/cluster"
	"quorate/witness/cluster/adopt"
	"quorate/witness/escape"
	"quorate/witness/httpapi"
	"quorate/witness/manifest"
	"quorate/witness/member/pki"
)

// adoptedPatroni is what `cluster adopt` has done.
type adoptedPatroni struct {
	Cluster string   `json:"cluster"`
	Members []string `json:"members"`
	Script  string   `json:"script"` // file that every host runs once
	Notes   []string `json:"notes,omitempty"`
}

// adoptPatroni declares a Patroni cluster with its BMCs, tests those, and writes the
// script by which its hosts use the witnesses.
func (a *app) adoptPatroni(ctx context.Context, o *adoptOptions) error {
	found, err := o.read(ctx)
	if err != nil {
		return err
	}
	if err := applySites(found, o.sites); err != nil {
		return err
	}
	if o.dry {
		return a.print(found, func(w io.Writer) { writeAdopted(w, found) })
	}
	name := found.Config.Clusters[0].Name
	principal := "patroni-" + name
	if err := pki.CheckName("scope", principal); err != nil {
		return err
	}
	store := &adopt.Store{}
	if store.Addresses, err = a.takeIn(ctx, found, o.bmcs, false); err != nil {
		return err
	}
	if err := a.openKeys(ctx, principal, name); err != nil {
		return err
	}
	key, answer, err := a.signed(ctx, httpapi.CertOrder{Name: principal, By: a.by})
	if err != nil {
		return err
	}
	secret, err := pki.EncodeKey(key)
	if err != nil {
		return err
	}
	store.Authority, store.Certificate, store.Key = answer.CA, answer.Cert, string(secret)
	script, err := found.PatroniScript(store)
	if err != nil {
		return err
	}
	out := adoptedPatroni{Cluster: name, Script: name + ".py", Notes: found.Notes}
	out.Members = each(found.Config.Clusters[0].Members, func(m cluster.MemberSpec) string { return m.Name })
	if err := pki.Replace(out.Script, script, 0o600); err != nil {
		return err
	}
	return a.print(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s is declared, and every BMC is ready. Run %s as root on the host of each member (%s), one after the other, the primary first:\n\n  ssh root@HOST python3 - < %[2]s\n\n",
			name, out.Script, strings.Join(out.Members, ", "))
		fmt.Fprintf(w, "It takes the old store out of Patroni's configuration, and puts this in its place:\n\n%s\n", store.Section("FOLDER"))
		fmt.Fprintf(w, "If Patroni runs already, pause it before (`patronictl pause --wait`) and resume it afterwards: PostgreSQL runs on.\n")
		fmt.Fprintf(w, "The script has the key that opens the keys of %s: delete it then.\n", name)
		for _, note := range out.Notes {
			fmt.Fprintf(w, "Note: %s.\n", note)
		}
	})
}

// read finds out what the cluster says of itself.
func (o *adoptOptions) read(ctx context.Context) (*adopt.Cluster, error) {
	if u := o.sources[0]; len(o.sources) == 1 && strings.Contains(u, "://") {
		return o.ask(ctx, strings.TrimRight(u, "/"))
	}
	var files []adopt.Source
	for _, name := range o.sources {
		names := []string{name}
		if info, err := os.Stat(name); err != nil {
			return nil, err
		} else if info.IsDir() {
			names, _ = filepath.Glob(filepath.Join(name, "*.y*ml"))
		}
		for _, name := range names {
			raw, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			files = append(files, adopt.Source{Name: name, Data: raw})
		}
	}
	return adopt.PatroniFiles(files)
}

// ask reads the REST API of any member.
func (o *adoptOptions) ask(ctx context.Context, base string) (*adopt.Cluster, error) {
	var answers [3][]byte
	for i, path := range []string{"/cluster", "/patroni", "/config"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
		if err != nil {
			return nil, err
		}
		res, err := (&http.Client{Timeout: attemptTime}).Do(req)
		if err != nil {
			return nil, fmt.Errorf("ask Patroni: %w", err)
		}
		answers[i], err = io.ReadAll(io.LimitReader(res.Body, manifest.MaxBytes))
		if err = errors.Join(err, res.Body.Close()); err != nil {
			return nil, fmt.Errorf("ask Patroni: %w", err)
		}
	}
	return adopt.PatroniAnswers(escape.Strings(answers[0]), escape.Strings(answers[1]), escape.Strings(answers[2]), o.namespace)
}

// openKeys gives a program the role of a cluster. Where nobody is declared it needs none.
func (a *app) openKeys(ctx context.Context, principal, cluster string) error {
	body, err := a.access(ctx)
	if err != nil || body.Open {
		return err
	}
	role := access.Grant{Role: "cluster:" + cluster}
	order := httpapi.PrincipalOrder{Kind: access.Program, Roles: []access.Grant{role}, By: a.by, Reason: "Patroni of " + cluster}
	for i := range body.Principals {
		if p := &body.Principals[i]; p.Name == principal {
			if slices.Contains(p.Roles, role) && !p.Disabled {
				return nil
			}
			return fmt.Errorf("the principal %s is declared, and does not have the role %s: `witnessctl access list`", principal, role)
		}
	}
	return a.send(ctx, put(path("access", "principals", principal), order), nil)
}
