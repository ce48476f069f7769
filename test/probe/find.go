package probe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/miekg/dns"
)

// dnsTimeout limits one query to one server. It is short, so that a witness that is down does not
// make an outage look longer than it is.
const dnsTimeout = 150 * time.Millisecond

// DialFunc opens a connection. A host of the test environment provides a DialFunc whose connections
// originate on that host.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Finder locates the hosts that may be the primary.
type Finder interface {
	// Find returns addresses without a port, in the order in which to try them. It returns an error
	// if the primary is currently unknown.
	Find(ctx context.Context) ([]string, error)
}

// StaticFinder is a Finder that lists all hosts, without knowing which one is the primary.
type StaticFinder []string

var _ Finder = StaticFinder(nil)

// Find returns all hosts.
func (s StaticFinder) Find(context.Context) ([]string, error) { return s, nil }

// DNSFinder is a Finder that queries authoritative DNS servers for the addresses of a name. It does
// not cache answers.
type DNSFinder struct {
	// Name is the fully qualified name of the primary.
	Name string
	// Servers are the host:port addresses of the DNS servers. They are queried in random order
	// until one returns an address.
	Servers []string
	Dial    DialFunc
}

var _ Finder = DNSFinder{}

// Find returns the addresses of the first nonempty answer, or the errors of all servers if there is
// none.
func (d DNSFinder) Find(ctx context.Context) ([]string, error) {
	var errs []error
	for _, i := range rand.Perm(len(d.Servers)) {
		addresses, err := queryAddresses(ctx, d.Dial, d.Servers[i], d.Name)
		if err == nil && len(addresses) == 0 {
			err = errors.New("no address")
		}
		if err == nil {
			return addresses, nil
		}
		errs = append(errs, fmt.Errorf("%s from %s: %w", d.Name, d.Servers[i], err))
	}
	return nil, errors.Join(errs...)
}

// queryAddresses sends one query for A records over UDP. NXDOMAIN and a response without records
// yield an empty result. Any other response code is an error.
func queryAddresses(ctx context.Context, dial DialFunc, server, name string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	conn, err := dial(ctx, "udp", server)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := dns.Client{Timeout: dnsTimeout}
	question := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
	reply, _, err := client.ExchangeWithConn(question, &dns.Conn{Conn: conn})
	if err != nil {
		return nil, err
	}
	if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
		return nil, errors.New(dns.RcodeToString[reply.Rcode])
	}
	var addresses []string
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok {
			addresses = append(addresses, a.A.String())
		}
	}
	return addresses, nil
}
