package routerlab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// These values configure the witnesses as the name servers that [StartResolver] expects.
const (
	Zone   = "db.test."
	DNSTTL = 5 * time.Second
	// DNSConfig is a line for witnessd.yaml.
	DNSConfig = `dns: {listen: "$IP:53"}` + "\n"
	// ZoneYAML is a section of quorate.yaml. The cluster also needs the key "zone".
	ZoneYAML = "zones: [{name: " + Zone + ", ttl: 5, ns: [{name: ns1." + Zone + ", address: 10.77.0.11}]}]\n"
)

// Resolver is Unbound with its default cache settings. It looks up the primary of one cluster.
type Resolver struct {
	host *lab.Host
	name string
}

// StartResolver starts Unbound on the loopback address of a host. It waits until the name of the
// cluster's primary resolves.
func StartResolver(t testing.TB, l *lab.Lab, host *lab.Host, witnesses []*lab.Host, cluster string) *Resolver {
	t.Helper()
	config := fmt.Sprintf(`server:
	interface: 127.0.0.1
	username: ""
	chroot: ""
	pidfile: ""
	use-syslog: no
	module-config: "iterator"
	local-zone: "test." nodefault
remote-control:
	control-enable: no
stub-zone:
	name: %q
`, Zone)
	for _, w := range witnesses {
		config += "\tstub-addr: " + w.IP() + "\n"
	}
	path := lab.WriteFile(t, l.DataDir(), host.Name()+"-unbound.conf", config)
	host.MustStart(t, lab.Command{Argv: []string{"unbound", "-d", "-c", path}})
	r := &Resolver{host: host, name: "primary." + cluster + "." + Zone}
	lab.WaitValue(t, lab.DefaultTimeout, r.name+" to resolve", r.query)
	return r
}

// query returns the address record of the primary.
func (r *Resolver) query(ctx context.Context) (*dns.A, error) {
	conn, err := r.host.DialContext(ctx, "udp", "127.0.0.1:53")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	question := new(dns.Msg).SetQuestion(r.name, dns.TypeA)
	reply, _, err := new(dns.Client).ExchangeWithConnContext(ctx, question, &dns.Conn{Conn: conn})
	if err != nil {
		return nil, err
	}
	for _, record := range reply.Answer {
		if a, ok := record.(*dns.A); ok {
			return a, nil
		}
	}
	return nil, fmt.Errorf("%s has no address: %s", r.name, dns.RcodeToString[reply.Rcode])
}

// Resolve returns a function that looks up the primary before each write, and passes its address to
// writeTo. The resolver's cache is therefore the only one.
func (r *Resolver) Resolve(writeTo func(address string) WriteFunc) WriteFunc {
	return func(ctx context.Context) (string, error) {
		record, err := r.query(ctx)
		if err != nil {
			return "", err
		}
		return writeTo(record.A.String())(ctx)
	}
}

// WaitCacheAge waits until the resolver has fetched the record again, and then for the given time.
func (r *Resolver) WaitCacheAge(t testing.TB, age time.Duration) {
	t.Helper()
	previous := lab.WaitValue(t, lab.DefaultTimeout, r.name+" to resolve", r.query).Hdr.Ttl
	must.NoError(t, lab.Poll(t.Context(), lab.DefaultTimeout, "a new TTL", func(ctx context.Context) error {
		record, err := r.query(ctx)
		if err != nil {
			return err
		}
		isRefreshed := record.Hdr.Ttl > previous
		previous = record.Hdr.Ttl
		return lab.ErrorUnless(isRefreshed, record)
	}))
	lab.Sleep(t, age)
}

// RandomCacheAges returns n ages for [Resolver.WaitCacheAge] in random order. Each lies in a different
// n-th of the TTL, so that the median of a few failovers is representative.
func RandomCacheAges(n int) []time.Duration {
	step := DNSTTL / time.Duration(n)
	return lab.Map(rand.Perm(n), func(i int) time.Duration { return time.Duration(i)*step + rand.N(step) })
}
