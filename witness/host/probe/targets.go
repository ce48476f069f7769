package probe

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// A monitored host must not be able to redirect its own probes. A name or an address in a member's
// key may lead anywhere, even to the member that has taken over. The functions in this file
// therefore take only the port and the URL scheme from the key, and always use the configured
// addresses.

// service is an address at which a host should respond, with bytes that are harmless to send to it.
type service struct {
	addr     string
	greeting []byte
}

var (
	httpGreeting = []byte("\r\n") // An HTTP server ignores an empty line before a request.
	sshGreeting  = []byte("SSH-2.0-quorate\r\n")
)

// hostServices returns the services at which a host should respond, at its configured addresses
// only. The ports depend on the kind of its cluster. The cases are, in order: no cluster, a
// corosync cluster, a cluster that runs under witness-agent, and a Patroni cluster. A Patroni
// member's key can add ports to the configured database port, but cannot remove that port.
//
// announced is true if a member on the host has announced itself, either with a port in its Patroni
// key or with an agent session.
func hostServices(s *witness.State, spec *host.Host) (out []service, announced bool) {
	ports := map[string][]byte{}
	clusterName, member, _ := s.MemberOn(spec.Name)
	switch c := s.Cluster(clusterName); {
	case c == nil:
		ports["22"] = sshGreeting
	case !c.Traits().SinglePrimary:
		ports["22"] = sshGreeting
		ports["2224"] = httpGreeting // This is pcsd, because corosync itself uses UDP.
	case !c.Traits().PatroniAPI:
		if port := c.Spec.Member(member).Port; port != 0 {
			ports[strconv.Itoa(int(port))] = httpGreeting // The protocol of this service is unknown.
		}
		ports["22"] = sshGreeting
		announced = hasSession(s, spec.Name)
	default:
		if m := c.MemberNamed(member); m != nil {
			ports[portOf(m.APIURL)] = httpGreeting
			// gssRequest is a PostgreSQL request that needs no login and is not logged.
			ports[portOf(m.ConnURL)] = gssRequest
			delete(ports, "")
		}
		announced = len(ports) > 0
		if !announced {
			ports["8008"] = httpGreeting
			ports["22"] = sshGreeting // An operator may be working on a host whose Patroni is stopped.
		}
		databasePort := cmp.Or(c.Spec.Member(member).Port, 5432)
		ports[strconv.Itoa(int(databasePort))] = gssRequest
	}
	for _, addr := range spec.Addresses {
		for port, greeting := range ports {
			out = append(out, service{net.JoinHostPort(addr, port), greeting})
		}
	}
	return out, announced
}

// hasSession reports whether any member on a host is in contact with the witnesses.
func hasSession(s *witness.State, host string) bool {
	for c, member := range s.MembersOnHost(host) {
		if c.MemberNamed(member) != nil {
			return true
		}
	}
	return false
}

// portOf returns the port of a URL, or "" if the URL is invalid or has no plausible port.
func portOf(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || len(u.Port()) > len("65535") {
		return ""
	}
	return u.Port()
}

// probeTargets returns the addresses, with ports, at which a host is expected to accept
// connections. It returns nil while no member on the host has announced itself.
func probeTargets(s *witness.State, host string) (out []string) {
	if spec := s.HostSpec(host); spec != nil {
		if all, announced := hostServices(s, spec); announced {
			for _, target := range all {
				out = append(out, target.addr)
			}
		}
	}
	return out
}

// configuredMemberURL rewrites a URL from a member's key so that it leads only to the member's own
// host. It keeps the scheme and the port, and sets the path /patroni. It keeps the address if that
// is configured for the host, and otherwise cycles through the configured addresses as try
// increases. It returns "" if the host is not configured or the URL has no valid port.
func configuredMemberURL(s *witness.State, m *cluster.Member, raw string, try int) string {
	spec := s.HostSpec(m.Host)
	u, err := url.Parse(raw)
	if err != nil || spec == nil || portOf(raw) == "" {
		return ""
	}
	addr := u.Hostname()
	if !slices.Contains(spec.Addresses, addr) {
		addr = spec.Addresses[try%len(spec.Addresses)]
	}
	return (&url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(addr, u.Port()), Path: "/patroni"}).String()
}
