package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/pool/healthcheck"
)

// addressStepTimeout limits each connection or query of [Checker.CheckAddress].
const addressStepTimeout = 2 * time.Second

// addressProbe is one attempt to verify that the primary answers at a service address.
type addressProbe struct {
	*Checker
	state   *witness.State
	cluster *cluster.Cluster
	primary *cluster.MemberSpec
	address netip.Addr
	port    string // port is the port of the primary's service.
}

// CheckAddress verifies that a member, which must be the primary of the cluster, answers at a
// service address. It writes nothing to the database.
//
// Each question goes first to the primary's own address, and then to the service address. The check
// fails only if the answers differ. A failed primary, or a witness that cannot reach the primary at
// all, therefore gives the result "unknown".
func (c *Checker) CheckAddress(
	ctx context.Context, s *witness.State, clusterName, member string, address netip.Addr,
) api.AddressCheck {
	p := &addressProbe{Checker: c, state: s, cluster: s.Cluster(clusterName), address: address}
	p.primary = p.cluster.Spec.Member(member)
	if p.primary == nil {
		return newAddressResult(api.AddressUnknown, nil, "the check was skipped, because the primary is not among "+
			"the cluster's configured members")
	}
	login := p.findLogin()
	if p.port = p.findPort(login); p.port == "0" {
		return newAddressResult(api.AddressUnknown, nil,
			"the port of the service is not known. Set `port` for each member of the cluster")
	}
	switch source, err := p.findSourceAddress(ctx); {
	case err != nil:
		return newAddressResult(api.AddressUnknown, err, "the witness has no route to %s", address)
	case source == address:
		return newAddressResult(api.AddressUnknown, nil,
			"the check was skipped, because the address %s is assigned to the witness's own host. A local connection "+
				"would not test the route that clients use", address)
	}
	ownAddress, err := p.findOwnAddress(ctx)
	if err != nil {
		return newAddressResult(api.AddressUnknown, err,
			"the check was skipped, because the witness cannot reach the primary %s directly", member)
	}
	if err := p.tryConnect(ctx, address.String()); err != nil {
		return p.describeConnectFailure(err)
	}
	return p.compareIdentities(ctx, ownAddress, p.listIdentifiers(login))
}

// newAddressResult returns a result with a formatted text. err may be nil.
func newAddressResult(result string, err error, format string, args ...any) api.AddressCheck {
	out := api.AddressCheck{Result: result, Text: fmt.Sprintf(format, args...)}
	if err != nil {
		out.Error = textutil.TruncateDetail(err.Error())
	}
	return out
}

// findPort returns the port of the primary's service, or "0" if it is unknown. login may be nil.
func (p *addressProbe) findPort(login *databaseLogin) string {
	port := p.primary.Port
	if reported := p.cluster.MemberNamed(p.primary.Name); reported != nil && port == 0 {
		if u, err := url.Parse(reported.ConnURL); err == nil {
			port = parsePort(u.Port())
		}
	}
	if login != nil {
		port = cmp.Or(port, parsePort(login.settings["port"]), defaultPorts[login.driver])
	}
	return strconv.Itoa(int(cmp.Or(port, p.cluster.Traits().DefaultPort)))
}

// parsePort returns 0 if text is not a port number.
func parsePort(text string) uint16 {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(port)
}

// findSourceAddress returns the local address from which this host would connect to the service
// address, or an error if the host has no route. Connecting a UDP socket sends no packet. The error
// of a TCP connection would be ambiguous, because a router without a route causes the same error.
func (p *addressProbe) findSourceAddress(ctx context.Context) (netip.Addr, error) {
	conn, err := p.DialHost(ctx, "udp", net.JoinHostPort(p.address.String(), p.port))
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	local, err := netip.ParseAddrPort(conn.LocalAddr().String())
	return local.Addr().Unmap(), err
}

// findOwnAddress returns the first address of the primary's host at which the service accepts a
// connection.
func (p *addressProbe) findOwnAddress(ctx context.Context) (string, error) {
	err := errors.New("the primary's host has no address in the Quorate configuration")
	for _, address := range p.state.HostAddresses(p.primary.Host) {
		if err = p.tryConnect(ctx, address); err == nil {
			return address, nil
		}
	}
	return "", err
}

func (p *addressProbe) tryConnect(ctx context.Context, ip string) error {
	ctx, cancel := context.WithTimeout(ctx, addressStepTimeout)
	defer cancel()
	return healthcheck.ProbeTCP(ctx, p.DialHost, net.JoinHostPort(ip, p.port))
}

func (p *addressProbe) describeConnectFailure(err error) api.AddressCheck {
	failure, problem := api.FailureNoResponse, "does not respond"
	if errors.Is(err, syscall.ECONNREFUSED) {
		failure, problem = api.FailureRefused, "refuses connections"
	}
	result := newAddressResult(api.AddressFailed, err, "port %s at the service address %s. However, the primary %s "+
		"is reachable directly",
		p.port, problem, p.primary.Name)
	result.Failure = failure
	return result
}

// compareIdentities returns the result of the first identifier that gets an answer at both
// addresses.
func (p *addressProbe) compareIdentities(ctx context.Context, ownAddress string, all []identifier) api.AddressCheck {
	var lastErr error
	for _, method := range all {
		expected, err := method.identifyAt(ctx, ownAddress)
		if err != nil {
			lastErr = err
			continue
		}
		if !expected.IsPrimary && !p.state.IsStandbyCluster(p.cluster) {
			return newAddressResult(api.AddressUnknown, nil, "the check was skipped, because %s reports that it is "+
				"not the primary. The witnesses still list it as the primary, so a failover may be in "+
				"progress", p.primary.Name)
		}
		found, err := method.identifyAt(ctx, p.address.String())
		if err != nil {
			lastErr = err
			continue
		}
		if found == expected {
			return newAddressResult(api.AddressPassed, nil, "the primary %s answers at port %s, as verified by %s",
				p.primary.Name, p.port, method.name)
		}
		server := "a replica"
		if found.IsPrimary {
			server = "a different primary"
		}
		result := newAddressResult(api.AddressFailed, nil, "the address leads to %s instead of the primary %s. The "+
			"server was identified by %s",
			server, p.primary.Name, method.name)
		result.Failure = api.FailureWrongServer
		return result
	}
	if errors.Is(lastErr, errNoCredentials) {
		return newAddressResult(api.AddressNotVerified, nil,
			"the address responds at port %s, but the witness needs the Redis password to identify the server. Under "+
				"`endpoints`, add an entry with `driver: redis`, `cluster: %s` and the password (see "+
				"docs/guides/measuring.md)", p.port, p.cluster.Name)
	}
	fix := "Add the database's credentials to an entry under `endpoints` or to a health check. " +
		"The witness needs them to identify the server"
	if p.cluster.Traits().PatroniAPI {
		fix = "The witness needs either Patroni's REST API or a PostgreSQL login. Make sure that the API listens on " +
			"this IP address and reports PostgreSQL as running. Or add PostgreSQL credentials to an entry under " +
			"`endpoints` or to a health check"
	}
	return newAddressResult(api.AddressNotVerified, lastErr,
		"port %s accepts connections, but the server could not be identified. %s", p.port, fix)
}
