package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// adoptOptions is what `witnessctl cluster adopt` is told.
type adoptOptions struct {
	sources   []string          // of Patroni: files and folders, or the URL of a REST API
	bmcs      map[string]string // URL with a user, by host
	sites     map[string]string // by host
	addresses map[string]string // IP address, by host
	namespace string
	dry       bool

	siteFailover string // of Patroni
	fencing      string // of Patroni and of pairs

	patroniAPI patroniAPIOptions

	corosync, algorithm string

	pair pairOptions
}

func (a *app) adopt(c *cobra.Command) action {
	o := &adoptOptions{}
	c.Flags().StringToStringVar(&o.bmcs, "bmc", nil, "BMC of a host: HOST=https://USER@ADDRESS for Redfish, or HOST=ipmi://USER@ADDRESS (prompts if missing)")
	c.Flags().StringToStringVar(&o.sites, "site", nil, "site of a host, as HOST=SITE (prompts on a terminal if missing)")
	c.Flags().StringVar(&o.siteFailover, "site-failover", "", "Patroni: how to fail over after a site failure: sync, watchdog, lease-expiry or manual")
	c.Flags().StringVar(&o.fencing, "fencing", "", "fencing mode: required (default), or self for hosts without a BMC (not with --corosync)")
	c.Flags().StringVar(&o.namespace, "namespace", "", "Patroni: the namespace setting from patroni.yml, which the REST API does not report (default: service)")
	c.Flags().BoolVar(&o.dry, "dry-run", false, "print the configuration and the planned changes, and change nothing")
	c.Flags().StringVar(&o.corosync, "corosync", "", "path to the corosync.conf of a node, or - for standard input")
	c.Flags().StringVar(&o.algorithm, "algorithm", "ffsplit", "quorum device algorithm: ffsplit, or lms to survive the failure of more than half of the nodes")
	c.Flags().StringToStringVar(&o.addresses, "host-address", nil, "Patroni: IP address of a host, as HOST=IP (default: resolve the host name)")
	o.patroniAPI.addFlags(c)
	o.pair.addFlags(c)
	c.Args = func(c *cobra.Command, args []string) error {
		if o.corosync != "" || o.pair.isSelected() {
			return cobra.NoArgs(c, args)
		}
		return cobra.MinimumNArgs(1)(c, args)
	}
	return func(ctx context.Context, args []string) error {
		if o.corosync != "" {
			return a.adoptCorosync(ctx, o)
		}
		if o.pair.isSelected() {
			return a.adoptPair(ctx, o)
		}
		o.sources = args
		return a.adoptPatroni(ctx, o)
	}
}

// takeIn declares a cluster with its BMCs, and tests those. It returns the addresses of the witnesses, for its hosts.
func (a *app) takeIn(ctx context.Context, found *adopt.Cluster, bmcs map[string]string, optional bool) ([]string, error) {
	if err := a.requireCA(ctx); err != nil {
		return nil, err
	}
	if err := a.askSites(ctx, found); err != nil {
		return nil, err
	}
	if found.Config.Clusters[0].Fencing != cluster.FencingSelf {
		if err := a.askBMCs(ctx, found, bmcs, optional); err != nil {
			return nil, err
		}
	}
	addresses, err := a.witnessAddresses(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.declare(ctx, found); err != nil {
		return nil, err
	}
	return addresses, a.testBMCs(ctx, found)
}

// requireCA fails if the witnesses cannot issue the certificate that the cluster's hosts will need.
func (a *app) requireCA(ctx context.Context) error {
	var body api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &body); err != nil || body.HasCA {
		return err
	}
	return errors.New("nothing was changed, because the witnesses have no certificate authority (CA). " +
		"The cluster needs a certificate, so you must set it up manually. Add --dry-run to print the configuration, " +
		"and apply that with `witnessctl apply`. Then issue the certificate with your own CA (docs/guides/certificates.md)")
}

// witnessAddresses are the IP addresses of all witnesses.
func (a *app) witnessAddresses(ctx context.Context) ([]string, error) {
	addresses, _, err := a.locateWitnesses(ctx)
	return addresses, err
}

// locateWitnesses returns the IP addresses of the witnesses, and the site of each one that has a site.
func (a *app) locateWitnesses(ctx context.Context) (addresses []string, sites map[string]string, err error) {
	var body adminapi.WitnessesBody
	if err := a.get(ctx, "/v1/witnesses", nil, &body); err != nil {
		return nil, nil, err
	}
	sites = map[string]string{}
	for _, m := range body.Witnesses {
		u, err := url.Parse(m.API)
		if err != nil || u.Hostname() == "" {
			return nil, nil, fmt.Errorf("cannot adopt the cluster, because the address of witness %s is unknown. The witness may be down. "+
				"Try again when that witness is running", m.Name)
		}
		found, err := net.DefaultResolver.LookupHost(ctx, u.Hostname())
		if err != nil {
			return nil, nil, fmt.Errorf("cannot resolve the address of witness %s: %w", m.Name, err)
		}
		addresses = append(addresses, found...)
		for _, address := range found {
			if m.Site != "" {
				sites[address] = m.Site
			}
		}
	}
	return addresses, sites, nil
}

// declare adds what was found to the configuration, and takes nothing away. Hosts that
// are there keep their fence devices, and a cluster its policies.
func (a *app) declare(ctx context.Context, found *adopt.Cluster) error {
	now, err := a.config(ctx)
	if err != nil {
		return err
	}
	fresh := witness.Config{Sites: newSites(found.Config.Sites, now.Config.Sites), Devices: found.Config.Devices}
	var faults []error
	for _, h := range found.Config.Hosts {
		i := slices.IndexFunc(now.Config.Hosts, func(x host.Host) bool { return x.Name == h.Name })
		switch {
		case i < 0:
			fresh.Hosts = append(fresh.Hosts, h)
		case !slices.ContainsFunc(h.Addresses, func(ip string) bool { return slices.Contains(now.Config.Hosts[i].Addresses, ip) }):
			faults = append(faults, fmt.Errorf("a different host named %s is already configured, with the addresses %v. Host names must be unique", h.Name, now.Config.Hosts[i].Addresses))
		default:
			merged := now.Config.Hosts[i]
			merged.Site = cmp.Or(h.Site, merged.Site)
			if len(merged.Fence) == 0 {
				merged.Fence = h.Fence
			}
			fresh.Hosts = append(fresh.Hosts, merged)
		}
	}
	for _, c := range found.Config.Clusters {
		i := slices.IndexFunc(now.Config.Clusters, func(x cluster.ClusterSpec) bool { return x.Name == c.Name })
		switch {
		case i < 0:
			fresh.Clusters = append(fresh.Clusters, c)
		case now.Config.Clusters[i].Kind != c.Kind:
			faults = append(faults, fmt.Errorf("a cluster named %s is already configured, with the different kind %s. "+
				"Cluster names must be unique", c.Name, now.Config.Clusters[i].Kind))
		case !sameHosts(&now.Config.Clusters[i], &c):
			faults = append(faults, fmt.Errorf("a cluster named %s is already configured with other members. Cluster names must be unique", c.Name))
		}
	}
	if err := errors.Join(faults...); err != nil {
		return err
	}
	_, err = a.patch(ctx, &fresh, now.Version, query("by", a.by, "file", "adopted"))
	return err
}

func sameHosts(a, b *cluster.ClusterSpec) bool {
	return slices.EqualFunc(a.Members, b.Members, func(x, y cluster.MemberSpec) bool { return x.Host == y.Host && x.NodeID == y.NodeID })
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
		if !slices.ContainsFunc(found.Config.Hosts, func(h host.Host) bool { return h.Name == name }) {
			return fmt.Errorf("--bmc names the host %s, but the cluster has no such host. Use --dry-run to list its hosts", name)
		}
	}
	for i := range found.Config.Hosts {
		h := &found.Config.Hosts[i]
		if len(h.Fence) > 0 {
			continue
		}
		address := given[h.Name]
		if address == "" {
			var err error
			if address, err = a.line(fmt.Sprintf("BMC of %s (%s), as https://USER@ADDRESS or ipmi://USER@ADDRESS%s: ", h.Name, strings.Join(h.Addresses, ", "), map[bool]string{true: " (leave empty to skip)"}[optional]), false); optional && address == "" {
				continue
			} else if err != nil || address == "" {
				return fmt.Errorf("%s has no fence device. Use --bmc %[1]s=https://USER@ADDRESS, or --fencing self if the "+
					"hosts have no BMC. For other devices, see docs/guides/fence-devices.md", h.Name)
			}
		}
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || u.User.Username() == "" || u.Scheme != "https" && u.Scheme != "ipmi" {
			return fmt.Errorf("the BMC address of %s is invalid. Use https://USER@ADDRESS for Redfish, or ipmi://USER@ADDRESS", h.Name)
		}
		if _, open := u.User.Password(); open {
			return fmt.Errorf("the BMC address of %s must not contain a password. Other users could see it in the process list. "+
				"Remove the password from the address, and enter it at the prompt", h.Name)
		}
		password, err := a.line(fmt.Sprintf("Password for %s at %s: ", u.User.Username(), u.Host), true)
		if err != nil {
			return err
		}
		d := host.Device{Name: "bmc-" + h.Name, Driver: "ipmi", Settings: map[string]string{"address": u.Host, "user": u.User.Username(), "password": password}}
		if u.Scheme == "https" {
			pin, err := fingerprint(ctx, u)
			if err != nil {
				return fmt.Errorf("cannot reach the BMC of %s from this machine: %w", h.Name, err)
			}
			fmt.Fprintf(a.err, "Pinned the TLS certificate of %s (SHA-256 %s). The witnesses will accept only this certificate from the BMC.\n", u.Host, pin)
			d.Driver, d.Settings = "redfish", map[string]string{"url": "https://" + u.Host, "user": u.User.Username(), "password": password, "cert_sha256": pin}
		}
		found.Config.Devices = append(found.Config.Devices, d)
		h.Fence = []host.FenceStep{{Level: 1, Device: d.Name}}
	}
	return nil
}

// fingerprint returns the SHA-256 of the certificate that a BMC shows.
func fingerprint(ctx context.Context, u *url.URL) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()

	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} // nothing is sent: the certificate is what we want to know
	c, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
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
			why += strings.Join(d.Errors, "; ")
		}
		faults = append(faults, fmt.Errorf("the witnesses cannot use the BMC of %s for fencing: %s", h.Name, why))
	}
	if len(faults) > 0 {
		return &exitError{code: ExitUnconfirmed, err: fmt.Errorf("%w\nThe adoption is incomplete, and the cluster's hosts do not use the witnesses yet. "+
			"Fix the BMC access and run the command again", errors.Join(faults...))}
	}
	return nil
}
