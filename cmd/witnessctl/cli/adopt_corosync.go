package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	pkcs12 "software.sslmate.com/src/go-pkcs12" // pinned: NSS takes keys in no other form, and it encodes them with today's ciphers

	"quorate/witness"
	"quorate/witness/cluster/adopt"
	"quorate/witness/httpapi"
	"quorate/witness/manifest"
	"quorate/witness/member/pki"
)

// deviceHost is the name by which the nodes of a corosync cluster find all witnesses.
const deviceHost = "witness"

// adoptedCorosync is what `cluster adopt --corosync` has done.
type adoptedCorosync struct {
	Cluster string   `json:"cluster"`
	Nodes   []string `json:"nodes"`
	Script  string   `json:"script"` // file that every node runs once
	Notes   []string `json:"notes,omitempty"`

	Unfenced []string `json:"unfenced,omitempty"` // nodes whose BMC was not said
}

// adoptCorosync declares a corosync cluster, signs its certificate, and writes the
// script that makes the witnesses its quorum device.
func (a *app) adoptCorosync(ctx context.Context, o *adoptOptions) error {
	if o.algorithm != "ffsplit" && o.algorithm != "lms" {
		return fmt.Errorf("--algorithm %q: choose ffsplit, or lms if more than half of the nodes may fail", o.algorithm)
	}
	raw, name, err := a.readFile(o.corosync)
	if err != nil {
		return err
	}
	found, err := adopt.ReadCorosync(adopt.Source{Name: name, Data: raw}, net.LookupHost)
	if err != nil {
		return err
	}
	if err := pki.CheckName("cluster_name", found.Name); err != nil {
		return err
	}
	if o.dry {
		return a.print(found.Cluster, func(w io.Writer) {
			writeAdopted(w, &found.Cluster)
			text, _ := found.WithDevice(deviceHost, o.algorithm)
			fmt.Fprintf(w, "# corosync.conf would be:\n#   %s\n", strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n#   "))
		})
	}
	if o.corosync == "-" { // standard input is used up; who sits there can still be asked
		a.stdin = strings.NewReader("")
		if tty, err := os.Open("/dev/tty"); err == nil {
			defer tty.Close()
			a.stdin = tty
		}
	}
	if err := a.askBMCs(ctx, &found.Cluster, o.bmcs, true); err != nil {
		return err
	}
	device := adopt.Device{Host: deviceHost, Algorithm: o.algorithm}
	if device.Addresses, err = a.witnessAddresses(ctx); err != nil {
		return err
	}
	if err := a.declare(ctx, &found.Cluster, o.by); err != nil {
		return err
	}
	if err := a.testBMCs(ctx, &found.Cluster); err != nil {
		return err
	}
	if err := a.certify(ctx, found.Name, o.by, &device); err != nil {
		return err
	}
	out := adoptedCorosync{Cluster: found.Name, Script: found.Name + ".sh", Notes: found.Notes}
	for _, h := range found.Config.Hosts {
		out.Nodes = append(out.Nodes, h.Name)
		if len(h.Fence) == 0 {
			out.Unfenced = append(out.Unfenced, h.Name)
		}
	}
	if err := pki.Replace(out.Script, found.NodeScript(device), 0o600); err != nil {
		return err
	}
	return a.print(out, func(w io.Writer) { out.next(w) })
}

func (o *adoptedCorosync) next(w io.Writer) {
	fmt.Fprintf(w, "%s is declared. Run %s as root on every node, in any order, such as\n\n", o.Cluster, o.Script)
	for _, n := range o.Nodes {
		fmt.Fprintf(w, "  ssh root@%s sh < %s\n", n, o.Script)
	}
	fmt.Fprintf(w, "\nIt has the key by which the cluster votes: delete it then. `witnessctl qnetd status` shows the votes.\n")
	for _, note := range o.Notes {
		fmt.Fprintf(w, "Note: %s.\n", note)
	}
	if len(o.Unfenced) > 0 {
		fmt.Fprintf(w, "No BMC was said for %s, so the witnesses cannot power them off: again with --bmc, or a file (docs/fencing.md).\n", strings.Join(o.Unfenced, ", "))
	}
}

// witnessAddresses are the IP addresses of all witnesses.
func (a *app) witnessAddresses(ctx context.Context) ([]string, error) {
	var body httpapi.MembersBody
	if err := a.get(ctx, "/v1/members", nil, &body); err != nil {
		return nil, err
	}
	var out []string
	for _, m := range body.Members {
		u, err := url.Parse(m.API)
		if err != nil || u.Hostname() == "" {
			return nil, fmt.Errorf("the address of witness %s is not known: is it down? Try again when it runs", m.Name)
		}
		found, err := net.DefaultResolver.LookupHost(ctx, u.Hostname())
		if err != nil {
			return nil, err
		}
		out = append(out, found...)
	}
	return out, nil
}

// declare adds what was found to the configuration, and takes nothing away. Hosts that
// are there keep their fence devices, and a cluster its policies.
func (a *app) declare(ctx context.Context, found *adopt.Cluster, by string) error {
	now, err := a.config(ctx)
	if err != nil {
		return err
	}
	fresh := witness.Config{Devices: found.Config.Devices}
	var faults []error
	for _, h := range found.Config.Hosts {
		i := slices.IndexFunc(now.Config.Hosts, func(x witness.Host) bool { return x.Name == h.Name })
		switch {
		case i < 0:
			fresh.Hosts = append(fresh.Hosts, h)
		case !slices.ContainsFunc(h.Addresses, func(ip string) bool { return slices.Contains(now.Config.Hosts[i].Addresses, ip) }):
			faults = append(faults, fmt.Errorf("another host %s is declared, with the address %v", h.Name, now.Config.Hosts[i].Addresses))
		case len(h.Fence) > 0 && len(now.Config.Hosts[i].Fence) == 0:
			now.Config.Hosts[i].Fence = h.Fence
			fresh.Hosts = append(fresh.Hosts, now.Config.Hosts[i])
		}
	}
	for _, c := range found.Config.Clusters {
		i := slices.IndexFunc(now.Config.Clusters, func(x witness.ClusterSpec) bool { return x.Name == c.Name })
		switch {
		case i < 0:
			fresh.Clusters = append(fresh.Clusters, c)
		case now.Config.Clusters[i].Kind != c.Kind || !sameHosts(&now.Config.Clusters[i], &c):
			faults = append(faults, fmt.Errorf("another cluster %s is declared already, with other nodes: to the witnesses two clusters of one name are one", c.Name))
		}
	}
	if err := errors.Join(faults...); err != nil {
		return err
	}
	text, err := manifest.Render(&fresh)
	if err != nil {
		return err
	}
	q := url.Values{"by": {by}, "base": {strconv.FormatUint(now.Version, 10)}, "file": {"adopted"}}
	return a.send(ctx, call{method: http.MethodPatch, path: "/v1/config", query: q, body: text, kind: "application/yaml", again: true}, &httpapi.Applied{})
}

func sameHosts(a, b *witness.ClusterSpec) bool {
	return slices.EqualFunc(a.Members, b.Members, func(x, y witness.MemberSpec) bool { return x.Host == y.Host && x.Node == y.Node })
}

// certify has the witnesses sign a certificate for a new key of the cluster.
func (a *app) certify(ctx context.Context, cluster, by string, d *adopt.Device) error {
	key, body, err := a.signed(ctx, httpapi.CertOrder{Kind: pki.KindQdevice, Name: cluster, By: by})
	if err != nil {
		return err
	}
	certs, err := pki.ParseCerts([]byte(body.Cert))
	if err != nil {
		return fmt.Errorf("the answer has no certificate: %w", err)
	}
	d.Authority = []byte(body.CA)
	d.Identity, err = pkcs12.Modern.Encode(key, certs[0], nil, "")
	return err
}
