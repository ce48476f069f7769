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

// adoptOptions holds the flags and arguments of `witnessctl cluster adopt`. To adopt a cluster is
// to put a cluster that is already running under the control of the witnesses.
type adoptOptions struct {
	sources   []string          // sources has Patroni's files and directories, or the URL of its REST API.
	bmcs      map[string]string // bmcs maps a host to the URL of its BMC, which includes the user.
	sites     map[string]string // sites maps a host to its site.
	addresses map[string]string // addresses maps a host to its IP address.
	namespace string
	dryRun    bool

	siteFailover string // siteFailover applies only to Patroni.
	fencing      string // fencing applies to Patroni, and to MariaDB and Redis pairs.
	patroniAPI   patroniAPIOptions

	corosync, algorithm string

	pair pairOptions
	vm   vmOptions
}

// adoptCluster defines the flags of `cluster adopt` and returns its action. Depending on the flags,
// the action adopts a corosync cluster, a MariaDB or Redis pair, or a Patroni cluster.
func (a *app) adoptCluster(c *cobra.Command) action {
	a.addEmergencyFlag(c)
	o := &adoptOptions{}
	c.Flags().StringToStringVar(&o.bmcs, "bmc", nil,
		"BMC of a host: HOST=https://USER@ADDRESS for Redfish, or HOST=ipmi://USER@ADDRESS. "+
			"If you omit this flag, the command prompts for the BMC")
	c.Flags().StringToStringVar(&o.sites, "site", nil,
		"site of a host, as HOST=SITE (if omitted, the command prompts for it when run in a terminal)")
	c.Flags().StringVar(&o.siteFailover, "site-failover", "",
		"how a Patroni cluster prevents split-brain when the primary's site fails. "+
			"Use 'sync' (synchronous replication), 'watchdog', 'lease-expiry' (assume that the primary has stepped "+
			"down) or 'manual' (wait for an operator)")
	c.Flags().StringVar(&o.fencing, "fencing", "",
		"how a failed primary is stopped. With 'required' (the default), the witnesses power it off. With 'self', "+
			"the primary must stop itself. Use 'self' for hosts without a BMC. Not allowed with --corosync")
	c.Flags().StringVar(&o.namespace, "namespace", "",
		"value of 'namespace' in patroni.yml. Set this flag if you adopt the cluster through Patroni's REST API, "+
			"because the API does not report the namespace (default: service)")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false,
		"print the configuration and the planned changes, and change nothing")
	c.Flags().StringVar(&o.corosync, "corosync", "", "path to the corosync.conf of a node, or - for standard input")
	c.Flags().StringVar(&o.algorithm, "algorithm", "ffsplit",
		"algorithm of the corosync quorum device: ffsplit (fifty-fifty split) or lms (last man standing). With lms, "+
			"the cluster can survive the failure of more than half of its nodes")
	c.Flags().StringToStringVar(&o.addresses, "host-address", nil,
		"IP address of a Patroni host, as HOST=IP (default: resolve the host name)")
	o.patroniAPI.addFlags(c)
	o.pair.addFlags(c)
	o.vm.addFlags(c)
	c.Args = func(c *cobra.Command, args []string) error {
		if o.corosync != "" || o.pair.isSelected() {
			return cobra.NoArgs(c, args)
		}
		return cobra.MinimumNArgs(1)(c, args)
	}
	return func(ctx context.Context, args []string) error {
		if err := o.checkVMFlags(); err != nil {
			return err
		}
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

// registerCluster adds a discovered cluster to the configuration of the witnesses. It first asks
// for missing sites and BMCs (baseboard management controllers), and afterward tests the BMCs. If
// bmcsOptional is set, a host may be left without a BMC. A cluster with `fencing: self` needs none.
//
// It returns the IP addresses of the witnesses, which the cluster's hosts need.
func (a *app) registerCluster(
	ctx context.Context, found *adopt.Cluster, bmcs map[string]string, bmcsOptional bool,
) ([]string, error) {
	if err := a.requireCA(ctx); err != nil {
		return nil, err
	}
	if err := a.askSites(ctx, found); err != nil {
		return nil, err
	}
	if found.Config.Clusters[0].Fencing != cluster.FencingSelf {
		if err := a.askBMCs(ctx, found, bmcs, bmcsOptional); err != nil {
			return nil, err
		}
	}
	addresses, err := a.witnessAddresses(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.mergeIntoConfig(ctx, found); err != nil {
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
	return errors.New("nothing was changed, because the witnesses have no certificate authority (CA). If you have " +
		"just set up the witnesses, try again in a few seconds. If you use your own CA, adopt the cluster manually: " +
		"print its configuration with --dry-run, apply it with `witnessctl apply`, and issue its certificate " +
		"yourself (docs/guides/certificates.md)")
}

// witnessAddresses returns the IP addresses of all witnesses.
func (a *app) witnessAddresses(ctx context.Context) ([]string, error) {
	addresses, _, err := a.locateWitnesses(ctx)
	return addresses, err
}

// locateWitnesses returns the IP addresses of the witnesses. sites maps each address to the site of
// its witness, if the witness has a site.
func (a *app) locateWitnesses(ctx context.Context) (addresses []string, sites map[string]string, err error) {
	var body adminapi.WitnessesBody
	if err := a.get(ctx, "/v1/witnesses", nil, &body); err != nil {
		return nil, nil, err
	}
	sites = map[string]string{}
	for _, m := range body.Witnesses {
		u, err := url.Parse(m.API)
		if err != nil || u.Hostname() == "" {
			return nil, nil, fmt.Errorf("cannot adopt the cluster, because the address of witness %s is unknown. "+
				"Check that %[1]s is running, and then try again", m.Name)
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

// mergeIntoConfig adds a discovered cluster, with its sites, hosts and devices, to the
// configuration of the witnesses. It removes nothing: an existing host keeps its fence devices, and
// an existing cluster keeps its policy. It changes nothing if a name already belongs to a different
// host or cluster.
//
// A discovered device replaces the settings of a configured device with the same name, with a
// warning. An existing host that has no fence devices takes the discovered ones.
func (a *app) mergeIntoConfig(ctx context.Context, found *adopt.Cluster) error {
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return err
	}
	additions := witness.Config{
		Sites:   unconfiguredSites(found.Config.Sites, current.Config.Sites),
		Devices: found.Config.Devices,
	}
	warnings, errs := checkDeviceConflicts(&found.Config, &current.Config)
	for _, h := range found.Config.Hosts {
		i := slices.IndexFunc(current.Config.Hosts, func(x host.Host) bool { return x.Name == h.Name })
		switch {
		case i < 0:
			additions.Hosts = append(additions.Hosts, h)
		case !slices.ContainsFunc(h.Addresses, func(ip string) bool {
			return slices.Contains(current.Config.Hosts[i].Addresses, ip)
		}):
			errs = append(errs, fmt.Errorf("a different host named %s is already configured, with the addresses %v. "+
				"Host names must be unique across all clusters", h.Name, current.Config.Hosts[i].Addresses))
		default:
			merged := current.Config.Hosts[i]
			merged.Site = cmp.Or(h.Site, merged.Site)
			if len(merged.Fence) == 0 {
				merged.Fence = h.Fence
			}
			additions.Hosts = append(additions.Hosts, merged)
		}
	}
	for _, c := range found.Config.Clusters {
		i := slices.IndexFunc(current.Config.Clusters, func(x cluster.ClusterSpec) bool { return x.Name == c.Name })
		switch {
		case i < 0:
			additions.Clusters = append(additions.Clusters, c)
		case current.Config.Clusters[i].Kind != c.Kind:
			errs = append(errs, fmt.Errorf("the name %s is already used by a cluster of another kind (%s). Cluster "+
				"names must be unique", c.Name, current.Config.Clusters[i].Kind))
		case !haveSameHosts(&current.Config.Clusters[i], &c):
			errs = append(errs, fmt.Errorf("a cluster named %s is already configured with other members. "+
				"Cluster names must be unique", c.Name))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for _, warning := range warnings {
		a.printProgress("Warning: %s", warning)
	}
	_, err = a.patchConfig(ctx, &additions, current.Version, buildQuery("by", a.by, "file", "adopted"))
	return err
}

// haveSameHosts reports whether two clusters have the same hosts and node IDs, in the same order.
func haveSameHosts(a, b *cluster.ClusterSpec) bool {
	isSame := func(x, y cluster.MemberSpec) bool { return x.Host == y.Host && x.NodeID == y.NodeID }
	return slices.EqualFunc(a.Members, b.Members, isSame)
}

// writeAdopted prints the configuration of a discovered cluster as YAML, with its notes as
// comments. A dry run shows this output, so that the operator can review the configuration before
// it is applied.
func writeAdopted(w io.Writer, found *adopt.Cluster) {
	startDocument(w)
	for _, note := range found.Notes {
		fmt.Fprintf(w, "# %s\n", escape.Line(note))
	}
	if raw, err := manifest.Render(&found.Config); err == nil {
		_, _ = w.Write(raw)
	}
}

// askBMCs configures a BMC (baseboard management controller) as the fence device of each host that
// has none. given has the addresses from --bmc, and the operator is prompted for the others.
//
// If optional is set, the operator may skip a host. That is for clusters that have their own fence
// agents.
func (a *app) askBMCs(ctx context.Context, found *adopt.Cluster, given map[string]string, optional bool) error {
	if err := checkHostsExist(found, "--bmc", given); err != nil {
		return err
	}
	for i := range found.Config.Hosts {
		h := &found.Config.Hosts[i]
		if len(h.Fence) > 0 {
			continue
		}
		address := given[h.Name]
		if address == "" {
			var err error
			address, err = a.promptBMCAddress(h, optional)
			if optional && address == "" {
				continue
			}
			if err != nil || address == "" {
				return fmt.Errorf("cannot adopt the cluster, because no fence device was given for host %s. "+
					"If the host has a BMC, use --bmc %[1]s=https://USER@ADDRESS. For virtual machines, "+
					"use --vm-platform. If the hosts have no BMC, use --fencing self. For other devices, "+
					"see docs/guides/fence-devices.md", h.Name)
			}
		}
		device, err := a.newBMCDevice(ctx, h.Name, address)
		if err != nil {
			return err
		}
		found.Config.Devices = append(found.Config.Devices, device)
		h.Fence = []host.FenceStep{{Level: 1, Device: device.Name}}
	}
	return nil
}

// promptBMCAddress asks the operator for the URL of a host's BMC.
func (a *app) promptBMCAddress(h *host.Host, optional bool) (string, error) {
	hint := ""
	if optional {
		hint = " (leave empty to skip)"
	}
	question := fmt.Sprintf("BMC of %s (%s), as https://USER@ADDRESS or ipmi://USER@ADDRESS%s: ",
		h.Name, strings.Join(h.Addresses, ", "), hint)
	return a.promptLine(question, false)
}

// newBMCDevice returns the fence device for the BMC at address, and prompts for its password. An
// https URL selects Redfish and pins the BMC's current TLS certificate. An ipmi URL selects IPMI.
func (a *app) newBMCDevice(ctx context.Context, hostName, address string) (host.Device, error) {
	u, err := parseBMCURL(hostName, address)
	if err != nil {
		return host.Device{}, err
	}
	password, err := a.promptLine(fmt.Sprintf("Password for %s at %s: ", u.User.Username(), u.Host), true)
	if err != nil {
		return host.Device{}, err
	}
	device := bmcDevice(hostName, u, password)
	if u.Scheme == "https" {
		pin, err := fetchCertFingerprint(ctx, u)
		if err != nil {
			return host.Device{}, fmt.Errorf("cannot reach the BMC of %s from this machine: %w", hostName, err)
		}
		writeLinesf(a.err, "Pinned the TLS certificate of %s. The witnesses will accept only this certificate from "+
			"the BMC. Its SHA-256 fingerprint is %s.\n", u.Host, pin)
		device.Settings["cert_sha256"] = pin
	}
	return device, nil
}

// parseBMCURL parses the address of a host's BMC, and rejects an address with a password.
func parseBMCURL(hostName, address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err != nil || !isValidBMCURL(u) {
		return nil, fmt.Errorf("the BMC address of %s is invalid. "+
			"Use https://USER@ADDRESS for Redfish, or ipmi://USER@ADDRESS", hostName)
	}
	if _, hasPassword := u.User.Password(); hasPassword {
		return nil, fmt.Errorf("the BMC address of %s must not contain a password. "+
			"Other users could see it in the process list. "+
			"Remove the password from the address, and enter it at the prompt", hostName)
	}
	return u, nil
}

// bmcDevice returns the fence device for the BMC at u, without a pinned certificate.
func bmcDevice(hostName string, u *url.URL, password string) host.Device {
	device := host.Device{
		Name:     "bmc-" + hostName,
		Settings: map[string]string{"user": u.User.Username(), "password": password},
	}
	if u.Scheme == "https" {
		device.Driver = "redfish"
		device.Settings["url"] = "https://" + u.Host
	} else {
		device.Driver = "ipmi"
		device.Settings["address"] = u.Host
	}
	return device
}

// isValidBMCURL reports whether u has a host, a user and a supported scheme.
func isValidBMCURL(u *url.URL) bool {
	isSupported := u.Scheme == "https" || u.Scheme == "ipmi"
	return u.Host != "" && u.User.Username() != "" && isSupported
}

// fetchCertFingerprint connects to a BMC and returns the SHA-256 hash of its TLS certificate in
// hexadecimal.
func fetchCertFingerprint(ctx context.Context, u *url.URL) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()

	// Verification is skipped because no data is sent. The connection only fetches the certificate.
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
	c, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	if err != nil {
		return "", err
	}
	defer c.Close()
	sum := sha256.Sum256(c.(*tls.Conn).ConnectionState().PeerCertificates[0].Raw)
	return hex.EncodeToString(sum[:]), nil
}

// testBMCs asks the witnesses to log in to the fence devices of each host, without powering
// anything off. It returns an error if no witness can use the devices of some host.
func (a *app) testBMCs(ctx context.Context, found *adopt.Cluster) error {
	var errs []error
	for _, h := range found.Config.Hosts {
		if len(h.Fence) == 0 {
			continue
		}
		tests := a.runFenceTests(ctx, h.Name)
		// One witness that can use all devices of one fencing level is enough.
		if slices.ContainsFunc(tests, func(t fenceTestResult) bool { return t.hasReadyLevel() }) {
			continue
		}
		cause := tests[0].Error
		for _, d := range tests[0].Test.Devices {
			cause += strings.Join(d.Errors, "; ")
		}
		kind := "BMC"
		if h.Fence[0].Device == vmDeviceName(h.Name) {
			kind = "VM platform"
		}
		errs = append(errs,
			fmt.Errorf("the witnesses cannot use the %s of %s for fencing. Cause: %s", kind, h.Name, cause))
	}
	if len(errs) > 0 {
		return &exitError{
			code: ExitUnconfirmed,
			err: fmt.Errorf("%w\nThe adoption is incomplete. The cluster is not using the witnesses yet.\nGive the "+
				"witnesses access to the fence devices, and run the command again", errors.Join(errs...)),
		}
	}
	return nil
}
