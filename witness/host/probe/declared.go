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

// What the watched says does not steer the watcher. A name or address in the key of a member may lead anywhere, and to
// whoever took over: all that is taken from there is a port, and whether it speaks TLS.

// service is where a host would answer, and what does no harm there.
type service struct {
	addr  string
	hello []byte
}

var (
	toHTTP = []byte("\r\n") // an empty line before a request is ignored
	toSSH  = []byte("SSH-2.0-quorate\r\n")
)

// services returns where a host would answer, at the addresses that are declared as its own. The key of its member can add
// ports to the declared one of the database, and cannot take that away; named says whether it has any.
func services(s *witness.State, spec *host.Host) (out []service, named bool) {
	ports := map[string][]byte{}
	name, member, _ := s.MemberOn(spec.Name)
	switch c := s.Cluster(name); {
	case c == nil:
		ports["22"] = toSSH
	case !c.Traits().SinglePrimary:
		ports["22"], ports["2224"] = toSSH, toHTTP // pcsd; corosync itself speaks UDP
	case !c.Traits().PatroniAPI:
		if port := c.Spec.Member(member).Port; port != 0 {
			ports[strconv.Itoa(int(port))] = toHTTP // what it speaks is not known
		}
		ports["22"] = toSSH
		named = hasSession(s, spec.Name)
	default:
		if m := c.MemberNamed(member); m != nil {
			ports[portOf(m.APIURL)], ports[portOf(m.ConnURL)] = toHTTP, gssRequest
			delete(ports, "")
		}
		if named = len(ports) > 0; !named {
			ports["8008"] = toHTTP
			ports["22"] = toSSH // An operator may be working on a host whose Patroni is stopped.
		}
		ports[strconv.Itoa(int(cmp.Or(c.Spec.Member(member).Port, 5432)))] = gssRequest
	}
	for _, addr := range spec.Addresses {
		for port, hello := range ports {
			out = append(out, service{net.JoinHostPort(addr, port), hello})
		}
	}
	return out, named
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

func portOf(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || len(u.Port()) > len("65535") {
		return ""
	}
	return u.Port()
}

// targetsOf returns where a host has to take connections: nowhere while no member on it says that it serves.
func targetsOf(s *witness.State, host string) (out []string) {
	if spec := s.HostSpec(host); spec != nil {
		if all, named := services(s, spec); named {
			for _, to := range all {
				out = append(out, to.addr)
			}
		}
	}
	return out
}

// declaredURL returns a URL of a member's key as it may be asked: at the address of its host that it names, else at
// the next one for each try, and with Patroni's own path. It is "" for a member that is not declared.
func declaredURL(s *witness.State, m *cluster.Member, raw string, try int) string {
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
