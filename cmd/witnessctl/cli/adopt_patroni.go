package cli

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/term" // pinned: passwords are typed unseen on every system that has witnessctl

	"quorate/witness"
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
	if o.dry {
		return a.print(found, func(w io.Writer) { writeAdopted(w, found) })
	}
	name := found.Config.Clusters[0].Name
	principal := "patroni-" + name
	if err := pki.CheckName("scope", principal); err != nil {
		return err
	}
	if err := a.askBMCs(ctx, found, o.bmcs, false); err != nil {
		return err
	}
	store := &adopt.Store{}
	if store.Addresses, err = a.witnessAddresses(ctx); err != nil {
		return err
	}
	if err := a.declare(ctx, found, o.by); err != nil {
		return err
	}
	if err := a.testBMCs(ctx, found); err != nil {
		return err
	}
	if err := a.openKeys(ctx, principal, name, o.by); err != nil {
		return err
	}
	key, answer, err := a.signed(ctx, httpapi.CertOrder{Name: principal, By: o.by})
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
	for _, m := range found.Config.Clusters[0].Members {
		out.Members = append(out.Members, m.Name)
	}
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

func writeAdopted(w io.Writer, found *adopt.Cluster) {
	for _, note := range found.Notes {
		fmt.Fprintf(w, "# %s\n", escape.Line(note))
	}
	if raw, err := manifest.Render(&found.Config); err == nil {
		_, _ = w.Write(raw)
	}
}

// askBMCs gives each host its BMC: what --bmc does not say is asked. Hosts of a cluster that
// has fence agents of its own may be left without one.
func (a *app) askBMCs(ctx context.Context, found *adopt.Cluster, given map[string]string, optional bool) error {
	for name := range given {
		if !slices.ContainsFunc(found.Config.Hosts, func(h witness.Host) bool { return h.Name == name }) {
			return fmt.Errorf("--bmc %s: the cluster has no such host; `--dry-run` shows them", name)
		}
	}
	for i := range found.Config.Hosts {
		h := &found.Config.Hosts[i]
		address := given[h.Name]
		if address == "" {
			var err error
			if address, err = a.line(fmt.Sprintf("BMC of %s (%s), such as https://USER@10.0.1.121, or ipmi://%s: ", h.Name, strings.Join(h.Addresses, ", "), map[bool]string{true: "; nothing for none"}[optional]), false); optional && address == "" {
				continue
			} else if err != nil || address == "" {
				return fmt.Errorf("who shall power %s off? Say --bmc %[1]s=https://USER@ADDRESS; other fence devices stand in a file (docs/fencing.md)", h.Name)
			}
		}
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || u.User.Username() == "" || u.Scheme != "https" && u.Scheme != "ipmi" {
			return fmt.Errorf("the BMC of %s: say https://USER@ADDRESS for Redfish, or ipmi://USER@ADDRESS", h.Name)
		}
		if _, open := u.User.Password(); open {
			return fmt.Errorf("the BMC of %s: leave the password out, others can read it there; it is asked for", h.Name)
		}
		password, err := a.line(fmt.Sprintf("password of %s at %s: ", u.User.Username(), u.Host), true)
		if err != nil {
			return err
		}
		d := witness.Device{Name: "bmc-" + h.Name, Driver: "ipmi", Settings: map[string]string{"address": u.Host, "username": u.User.Username(), "password": password}}
		if u.Scheme == "https" {
			pin, err := fingerprint(ctx, u)
			if err != nil {
				return fmt.Errorf("the BMC of %s does not answer from here: %w", h.Name, err)
			}
			fmt.Fprintf(a.err, "%s: its certificate is taken for the right one, SHA-256 %s\n", u.Host, pin)
			d.Driver, d.Settings = "redfish", map[string]string{"url": "https://" + u.Host, "username": u.User.Username(), "password": password, "cert_sha256": pin}
		}
		found.Config.Devices = append(found.Config.Devices, d)
		h.Fence = []witness.FenceStep{{Level: 1, Device: d.Name}}
	}
	return nil
}

// line asks for one line; without a terminal it is the next of standard input.
func (a *app) line(question string, secret bool) (string, error) {
	fmt.Fprint(a.err, question)
	if f, ok := a.stdin.(*os.File); ok && secret && term.IsTerminal(int(f.Fd())) {
		raw, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(a.err)
		return string(raw), err
	}
	if a.answers == nil {
		a.answers = bufio.NewReader(a.stdin)
	}
	text, err := a.answers.ReadString('\n')
	if text = strings.TrimRight(text, "\r\n"); text == "" && err != nil {
		return "", fmt.Errorf("nobody answers: %w", err)
	}
	return text, nil
}

// fingerprint returns the SHA-256 of the certificate that a BMC shows.
func fingerprint(ctx context.Context, u *url.URL) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	port := u.Port()
	if port == "" {
		port = "443"
	}
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} // nothing is sent: the certificate is what we want to know
	c, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return "", err
	}
	defer c.Close()
	sum := sha256.Sum256(c.(*tls.Conn).ConnectionState().PeerCertificates[0].Raw)
	return hex.EncodeToString(sum[:]), nil
}

// testBMCs has the witnesses log in at each BMC.
func (a *app) testBMCs(ctx context.Context, found *adopt.Cluster) error {
	var faults []error
	for _, h := range found.Config.Hosts {
		if len(h.Fence) == 0 {
			continue
		}
		tests := a.testFence(ctx, h.Name)
		if slices.ContainsFunc(tests, func(t fenceTest) bool { return t.ready() }) {
			continue
		}
		why := tests[0].Error
		for _, d := range tests[0].Test.Devices {
			why += strings.Join(d.Faults, "; ")
		}
		faults = append(faults, fmt.Errorf("the BMC of %s cannot power it off: %s", h.Name, why))
	}
	if len(faults) > 0 {
		return &exitError{code: ExitUnproven, err: fmt.Errorf("%w\nThe cluster is declared, and its hosts do not use the witnesses yet: give the command again", errors.Join(faults...))}
	}
	return nil
}

// openKeys gives a program the role of a cluster. Where nobody is declared it needs none.
func (a *app) openKeys(ctx context.Context, principal, cluster, by string) error {
	body, err := a.access(ctx)
	if err != nil || body.Open {
		return err
	}
	role := witness.Grant{Role: "cluster:" + cluster}
	order := httpapi.PrincipalOrder{Kind: witness.Program, Roles: []witness.Grant{role}, By: by, Reason: "Patroni of " + cluster}
	for i := range body.Principals {
		if p := &body.Principals[i]; p.Name == principal {
			if slices.Contains(p.Roles, role) && !p.Disabled {
				return nil
			}
			return fmt.Errorf("the principal %s is declared, and does not have the role %s: `witnessctl access list`", principal, role)
		}
	}
	return a.replace(ctx, path("access", "principals", principal), order, &httpapi.TokenBody{})
}
