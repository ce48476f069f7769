package ceph

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/knownhosts"
	"github.com/quorate/quorate/internal/options"
)

// maxListLength limits each list of addresses, and with it the commands and connections of a call.
const maxListLength = 8

var (
	fsidPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	namePattern = regexp.MustCompile(`^\w[\w.-]*$`)
)

// Config holds the settings of a device, which README.md describes. Lists are separated by commas.
type Config struct {
	Name      string
	FSID      string
	Monitors  string
	User      string
	Secret    string
	Addresses string
	Clients   string
	Pools     string

	SSHHosts  string
	SSHUser   string
	ClientKey string
	HostKeys  string

	// CallTimeout limits the login and each command. The default is 10 s.
	CallTimeout time.Duration

	// Program is the command that starts Python on this machine. The default is "python3". No
	// setting changes it, because the configuration must not select the programs that a witness runs.
	Program []string
	// Dial connects to an admin host. The default is that of [fencing.NewDialer].
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Open creates a device from its settings, without any I/O. The error lists all invalid settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("ceph", settings, &c, New, options.Fields{
		"name": &c.Name, "fsid": &c.FSID, "monitors": &c.Monitors, "user": &c.User, "secret": &c.Secret,
		"addresses": &c.Addresses, "clients": &c.Clients, "pools": &c.Pools, "call_timeout": &c.CallTimeout,
		"ssh_hosts": &c.SSHHosts, "ssh_user": &c.SSHUser, "client_key": &c.ClientKey, "host_keys": &c.HostKeys,
	})
}

// New is like [Open], but accepts a Config.
func New(c Config) (*Device, error) {
	errs := &options.Errors{Driver: "ceph"}
	for _, s := range []struct{ name, value, hint string }{
		{"fsid", c.FSID, "Run `ceph fsid` to get it"},
		{"monitors", c.Monitors, "Run `ceph mon dump` to list them"},
		{"user", c.User, "Set it to the cephx user of the witnesses"},
		{"secret", c.Secret, "Run `ceph auth get-key USER` to get it"},
		{"addresses", c.Addresses, "List every IP address from which the host connects to Ceph"},
		{"clients", c.Clients, "List the cephx users that only this host uses"},
	} {
		if len(options.SplitList(strings.TrimSpace(s.value))) == 0 {
			errs.Add("the setting `%s` is required. %s", s.name, s.hint)
		}
	}
	c.FSID = strings.ToLower(c.FSID)
	if c.FSID != "" && !fsidPattern.MatchString(c.FSID) {
		errs.Add("fsid: %q is not a UUID. Run `ceph fsid` to get it", c.FSID)
	}
	c.User = parseUser(errs, "user", c.User)
	c.Secret = strings.TrimSpace(c.Secret)
	c.Name = cmp.Or(c.Name, "ceph "+c.Addresses)
	c.CallTimeout = cmp.Or(c.CallTimeout, 10*time.Second)
	if len(c.Program) == 0 {
		c.Program = []string{"python3"}
	}
	if c.Dial == nil {
		c.Dial = fencing.NewDialer(c.CallTimeout).DialContext
	}
	d := &Device{
		config:    c,
		monitors:  parseMonitors(errs, c.Monitors),
		addresses: parseAddresses(errs, c.Addresses),
		pools:     options.SplitList(c.Pools),
	}
	for _, name := range options.SplitList(c.Clients) {
		d.clients = append(d.clients, parseUser(errs, "clients", name))
	}
	if slices.Contains(d.clients, c.User) {
		errs.Add("clients: %s is also the witnesses' own cephx user (setting `user`). A fenced host could use it to "+
			"unfence itself. Create a separate user for the witnesses", c.User)
	}
	d.configureTransports(errs)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	return d, nil
}

// configureTransports sets the places in which the helper can run.
func (d *Device) configureTransports(errs *options.Errors) {
	c := &d.config
	if len(options.SplitList(c.SSHHosts)) == 0 {
		if c.SSHUser+c.ClientKey+c.HostKeys != "" {
			errs.Add("`ssh_user`, `client_key` and `host_keys` have no effect without `ssh_hosts`. Remove them")
		}
		d.servers = d.monitors
		d.transports = []transport{&helperTransport{config: c, monitors: d.monitors, launch: d.launchLocally}}
		return
	}
	if c.SSHUser == "" || c.ClientKey == "" {
		errs.Add("ssh_hosts: the settings `ssh_user` and `client_key` must also be set")
	}
	keys := knownhosts.Parse(errs, c.HostKeys)
	d.servers = parseServers(errs, "ssh_hosts", c.SSHHosts, "22")
	for _, address := range d.servers {
		if d.isHostAddress(address) {
			errs.Add("ssh_hosts: %s is the host that this device fences. List only other hosts", address)
		}
		host := &adminHost{config: c, address: address, hostKeys: keys.Require(errs, address, address)}
		d.transports = append(d.transports,
			&helperTransport{config: c, monitors: d.monitors, adminHost: address, launch: host.launch})
	}
}

// parseUser returns the name of a cephx user with the prefix "client.".
func parseUser(errs *options.Errors, setting, name string) string {
	if name != "" && !namePattern.MatchString(name) {
		errs.Add("%s: the user name is invalid. Use only letters, digits, periods, hyphens and underscores", setting)
	}
	return "client." + strings.TrimPrefix(name, "client.")
}

// parseAddresses accepts only plain IP addresses. Ceph would read the length of a network prefix as
// the nonce of one client process, and would then report success without fencing the host.
func parseAddresses(errs *options.Errors, list string) (addresses []netip.Addr) {
	for _, text := range splitLimitedList(errs, "addresses", list) {
		ip, err := netip.ParseAddr(text)
		if err != nil || ip.Zone() != "" || !ip.IsGlobalUnicast() {
			errs.Add("addresses: %q is not the IP address of a host. Use a plain IP address, such as 10.0.1.21. Host "+
				"names, networks and ports are not allowed", text)
		} else if !slices.Contains(addresses, ip.Unmap()) {
			addresses = append(addresses, ip.Unmap())
		}
	}
	return addresses
}

// parseMonitors rejects names. Ceph 16.2.15 contacts no monitor at all if one name does not resolve,
// which can happen when a site is lost.
func parseMonitors(errs *options.Errors, list string) []string {
	monitors := parseServers(errs, "monitors", list, "3300")
	for _, monitor := range monitors {
		if host, _, _ := net.SplitHostPort(monitor); net.ParseIP(host) == nil {
			errs.Add("monitors: %q is not an IP address. Run `ceph mon dump` to list the addresses", host)
		}
	}
	return monitors
}

// parseServers returns the entries of a list in the form HOST:PORT.
func parseServers(errs *options.Errors, setting, list, defaultPort string) (servers []string) {
	for i, text := range splitLimitedList(errs, setting, strings.ToLower(list)) {
		host, port, err := net.SplitHostPort(text)
		if err != nil {
			host, port = strings.Trim(text, "[]"), defaultPort
		}
		isHost := net.ParseIP(host) != nil || namePattern.MatchString(host)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || !isHost {
			errs.Add("%s: entry %d must have the form HOST or HOST:PORT", setting, i+1)
			continue
		}
		servers = append(servers, net.JoinHostPort(host, port))
	}
	return servers
}

func splitLimitedList(errs *options.Errors, setting, list string) []string {
	items := options.SplitList(list)
	if len(items) > maxListLength {
		errs.Add("%s: the list has %d entries, but at most %d are allowed", setting, len(items), maxListLength)
	}
	return items
}
