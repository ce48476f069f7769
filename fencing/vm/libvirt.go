package vm

import (
	"cmp"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"net"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/knownhosts"
	"github.com/quorate/quorate/internal/options"
)

// LibvirtTransport is the way in which the libvirt driver connects to its hypervisors.
type LibvirtTransport string

// These are the values of [LibvirtTransport]. Each is the scheme of a libvirt URI.
const (
	LibvirtSSH  LibvirtTransport = "qemu+ssh"
	LibvirtTLS  LibvirtTransport = "qemu+tls"
	LibvirtTCP  LibvirtTransport = "qemu+tcp"
	LibvirtUnix LibvirtTransport = "qemu+unix"
)

const (
	// LibvirtDestroyLimit is the longest time in which a hypervisor must stop a VM. libvirt sends
	// SIGKILL after 10 s. A QEMU process that outlasts that signal is waiting for its storage, and
	// its pending writes can still arrive after libvirt has reported the VM as shut off.
	LibvirtDestroyLimit = 15 * time.Second

	maxLibvirtHosts      = 32
	defaultLibvirtSocket = "/run/libvirt/libvirt-sock"
)

var (
	defaultLibvirtPorts = map[LibvirtTransport]string{LibvirtSSH: "22", LibvirtTLS: "16514", LibvirtTCP: "16509"}
	libvirtUUIDPattern  = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

// LibvirtHost is one hypervisor on which the VM can run.
type LibvirtHost struct {
	// Label names the hypervisor in messages. It is the host of the URI, or the path of a local
	// socket.
	Label string
	// Address has the form HOST:PORT. It is empty for [LibvirtUnix].
	Address string
	// Socket is the path of libvirt's socket, for [LibvirtSSH] and [LibvirtUnix].
	Socket string
	// Keys holds the accepted SSH host keys, in the wire format of RFC 4253.
	Keys [][]byte
}

// LibvirtConfig holds the settings of the driver libvirt.
type LibvirtConfig struct {
	Name      string
	Transport LibvirtTransport
	Hosts     []LibvirtHost
	UUID      [16]byte // UUID is zero if the settings were parsed [ForSearch] and name no VM.

	User     string
	Password string
	// ClientKey is a private key in PEM, for SSH or TLS. Only the driver parses it, because the key
	// is masked in an exported configuration.
	ClientKey  string
	ClientCert string
	CA         *x509.CertPool

	// CallTimeout limits the login to a hypervisor together with one reading.
	CallTimeout time.Duration
}

// DeviceName implements [Config].
func (c *LibvirtConfig) DeviceName() string { return c.Name }

// Addresses implements [Config]. A local socket counts as localhost.
func (c *LibvirtConfig) Addresses() []string {
	var addresses []string
	for _, host := range c.Hosts {
		addresses = append(addresses, cmp.Or(host.Address, "localhost"))
	}
	return addresses
}

// Timing implements [Config].
func (c *LibvirtConfig) Timing() fencing.Timing {
	// The margin lets the driver report which hypervisor did not respond.
	contact := c.CallTimeout + 900*time.Millisecond
	return fencing.Timing{
		ContactTimeout:    contact,
		CallTimeout:       contact + LibvirtDestroyLimit,
		OffAttemptTimeout: 3*contact + LibvirtDestroyLimit,
		// libvirt reports the current state of the QEMU process, and a guest reboots within that
		// process. A VM is briefly shut off only if a client stops it and starts it again.
		Linger: 2 * time.Second,
		// A destroy is complete when it returns. If the VM still runs, it has moved to another
		// hypervisor. Only another command helps then, and frequent readings do not.
		ResendInterval:   time.Second,
		FastPollInterval: 500 * time.Millisecond,
	}
}

// ParseLibvirt is the [Parser] of the driver libvirt. Its result is a [*LibvirtConfig].
func ParseLibvirt(settings map[string]string, purpose Purpose) (Config, error) {
	c := &LibvirtConfig{CallTimeout: 4 * time.Second}
	errs := options.Errors{Driver: "libvirt"}
	var uris, uuid, hostKeys, ca string
	var insecure bool
	errs.Parse(settings, options.Fields{
		"name": &c.Name, "url": &uris, "uuid": &uuid, "user": &c.User, "password": &c.Password,
		"host_keys": &hostKeys, "client_key": &c.ClientKey, "client_cert": &c.ClientCert, "ca": &ca,
		"insecure": &insecure, "call_timeout": &c.CallTimeout,
	})
	c.parseHosts(&errs, uris)

	uuid = strings.ToLower(strings.TrimSpace(uuid))
	switch {
	case libvirtUUIDPattern.MatchString(uuid):
		_, _ = hex.Decode(c.UUID[:], []byte(strings.ReplaceAll(uuid, "-", ""))) // The pattern has checked the digits.
	case uuid != "":
		errs.Add("uuid: %q is not a UUID. Run `virsh domuuid NAME` on the hypervisor to get it", uuid)
	case purpose == ForFencing:
		errs.Add("the setting `uuid` is required. Run `virsh domuuid NAME` on the hypervisor to get it")
	}

	switch c.Transport {
	case LibvirtSSH:
		if c.User == "" || c.Password+c.ClientKey == "" {
			errs.Add("a qemu+ssh URL requires `user`, and either `client_key` or `password`")
		}
		c.parseHostKeys(&errs, hostKeys)
	case LibvirtTLS:
		if c.ClientCert == "" || c.ClientKey == "" || ca == "" {
			errs.Add("qemu+tls requires `ca`, `client_cert` and `client_key`")
		}
		c.CA = x509.NewCertPool()
		if ca != "" && !c.CA.AppendCertsFromPEM([]byte(ca)) {
			errs.Add("ca: the value contains no certificate in PEM format")
		}
	case LibvirtTCP:
		if !insecure {
			errs.Add("url: qemu+tcp is neither encrypted nor authenticated. " +
				"Use qemu+ssh or qemu+tls, or set `insecure` to accept this risk")
		}
	}
	c.rejectUnusedSettings(&errs, settings, insecure)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, strings.TrimSpace("libvirt "+uuid))
	return c, nil
}

// rejectUnusedSettings records an error for each setting that the transport would ignore.
func (c *LibvirtConfig) rejectUnusedSettings(errs *options.Errors, settings map[string]string, insecure bool) {
	if c.Transport == "" {
		return
	}
	used := map[LibvirtTransport][]string{
		LibvirtSSH: {"user", "password", "host_keys", "client_key"},
		LibvirtTLS: {"ca", "client_cert", "client_key"},
	}[c.Transport]
	for _, name := range []string{"user", "password", "host_keys", "ca", "client_cert", "client_key"} {
		if settings[name] != "" && !slices.Contains(used, name) {
			errs.Add("%s: the setting has no effect with %s URLs. Remove it", name, c.Transport)
		}
	}
	if insecure && c.Transport != LibvirtTCP {
		errs.Add("insecure: the setting has no effect with %s URLs. Remove it", c.Transport)
	}
}

// parseHosts sets Transport and Hosts from a list of libvirt URIs. The errors refer to a URI by its
// position, because a mistaken URI may contain a password.
func (c *LibvirtConfig) parseHosts(errs *options.Errors, list string) {
	uris := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(uris) == 0 || len(uris) > maxLibvirtHosts {
		errs.Add("the setting `url` must list 1 to %d hypervisors. Example: qemu+ssh://HOST/system", maxLibvirtHosts)
		return
	}
	for i, uri := range uris {
		transport, host, err := parseLibvirtURI(uri)
		isSame := func(other LibvirtHost) bool { return other.Address == host.Address && other.Socket == host.Socket }
		switch {
		case err != nil:
			errs.Add("url: entry %d %w", i+1, err)
		case c.Transport != "" && transport != c.Transport:
			errs.Add("url: entry %d uses %s, but an earlier entry uses %s. All entries must use the same transport",
				i+1, transport, c.Transport)
		case slices.ContainsFunc(c.Hosts, isSame):
			errs.Add("url: %s is listed twice", host.Label)
		default:
			c.Transport = transport
			c.Hosts = append(c.Hosts, host)
		}
	}
}

// parseLibvirtURI parses one URI. Its error completes a sentence whose subject is the URI.
func parseLibvirtURI(uri string) (LibvirtTransport, LibvirtHost, error) {
	errForm := errors.New("is invalid. It must have the form qemu+ssh://HOST[:PORT]/system or " +
		"qemu+tls://HOST[:PORT]/system")
	u, err := url.Parse(uri)
	if err != nil || u.Path != "/system" || u.Fragment != "" {
		return "", LibvirtHost{}, errForm
	}
	if u.User != nil {
		return "", LibvirtHost{}, errors.New("contains credentials. Put them in `user` and `password`")
	}
	transport := LibvirtTransport(u.Scheme)
	host := LibvirtHost{Label: strings.ToLower(u.Host)}
	query, err := url.ParseQuery(u.RawQuery)
	if transport == LibvirtSSH || transport == LibvirtUnix {
		host.Socket = cmp.Or(query.Get("socket"), defaultLibvirtSocket)
		query.Del("socket")
		if !path.IsAbs(host.Socket) {
			return "", LibvirtHost{}, errors.New("must have an absolute path in its parameter `socket`")
		}
	}
	if err != nil || len(query) > 0 {
		return "", LibvirtHost{}, errors.New("has an unsupported parameter. Only `socket` is supported, and only " +
			"in qemu+ssh and qemu+unix URLs")
	}
	if transport == LibvirtUnix && u.Host == "" {
		host.Label = host.Socket
		return transport, host, nil
	}
	port := cmp.Or(u.Port(), defaultLibvirtPorts[transport])
	_, err = strconv.ParseUint(port, 10, 16)
	if err != nil || defaultLibvirtPorts[transport] == "" || u.Hostname() == "" {
		return "", LibvirtHost{}, errForm
	}
	host.Address = net.JoinHostPort(strings.ToLower(u.Hostname()), port)
	return transport, host, nil
}

// parseHostKeys gives each host its SSH keys, from lines in the format that ssh-keyscan prints. It
// ignores the keys of other hosts.
func (c *LibvirtConfig) parseHostKeys(errs *options.Errors, lines string) {
	keys := knownhosts.Parse(errs, lines)
	for i, host := range c.Hosts {
		c.Hosts[i].Keys = keys.Require(errs, host.Address, host.Label)
	}
}
