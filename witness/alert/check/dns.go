package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
)

const maxResolvers = 5

// newDNSProbe returns a probe that checks that every resolver returns only expected addresses for a
// name. By default, it checks the name of the cluster's primary, expects the addresses that this
// witness serves for it, and queries the system's resolvers.
func (c *Checker) newDNSProbe(s *settingsParser) probe {
	var name string
	var resolvers, expect []string
	s.parseFields(options.Fields{
		"name": &name,
		"expect": listParser(&expect, "is not an IP address", func(text string) (string, error) {
			ip, err := netip.ParseAddr(text)
			return ip.String(), err
		}),
		"resolvers": listParser(&resolvers, "is not an IP address or IP:PORT", func(text string) (string, error) {
			if _, err := netip.ParseAddr(text); err == nil {
				return net.JoinHostPort(text, "53"), nil
			}
			_, err := netip.ParseAddrPort(text)
			return text, err
		}),
	})
	if _, ok := dns.IsDomainName(name); !ok && (name != "" || s.spec.Cluster == "") {
		s.Add("name: the value must be a DNS name such as db.example.org. You can omit `name` if you set `cluster`. " +
			"The check then uses the DNS name of that cluster's primary")
	}
	if len(resolvers) > maxResolvers {
		s.Add("resolvers: at most %d resolvers are allowed", maxResolvers)
	}
	return func(ctx context.Context, r *alert.CheckResult) (err error) {
		// Copy the settings, because the defaults are determined again for each attempt.
		name := name
		want := expect
		resolvers := resolvers
		dial := c.Dial
		cl := c.Node.State().Cluster(s.spec.Cluster)
		if name == "" {
			if cl == nil || cl.Spec.Zone == "" {
				return errors.New("there is no DNS name to check, because the cluster has no DNS zone. " +
					"Set `name` in the check's settings to the DNS name that clients use")
			}
			name = "primary." + cl.Name + "." + cl.Spec.Zone
		}
		name = textutil.FQDN(name)
		if len(want) == 0 && c.Resolver != nil {
			want = c.Resolver.Addresses(name)
		}
		displayName := strings.TrimSuffix(name, ".")
		if len(want) == 0 {
			return fmt.Errorf("the check does not know which addresses %s should resolve to. List them in `expect`, "+
				"or check a name in one of the witnesses' own DNS zones",
				displayName)
		}
		if len(resolvers) == 0 {
			if resolvers, err = parent.SystemResolvers(); err != nil {
				return fmt.Errorf("cannot find the system's DNS resolvers. "+
					"Set `resolvers` in the check's settings. Error: %w", err)
			}
			// The system's resolvers may run on this machine, so they have their own dialer.
			dial = c.DialResolver
		}
		queryType := dns.TypeAAAA
		isIPv4 := func(ip string) bool { return !strings.Contains(ip, ":") }
		if slices.ContainsFunc(want, isIPv4) {
			queryType = dns.TypeA
		}
		isUnexpected := func(ip string) bool { return !slices.Contains(want, ip) }
		for _, resolver := range resolvers {
			got, err := queryResolver(ctx, dial, resolver, name, queryType)
			if err != nil {
				return fmt.Errorf("resolver %s failed to resolve %s. Error: %w", resolver, displayName, err)
			}
			if len(got) > 0 && !slices.ContainsFunc(got, isUnexpected) {
				continue
			}
			if len(expect) == 0 && c.mayBeCached(name) {
				return errNoVerdict
			}
			returned := cmp.Or(textutil.JoinFirst(got, 3), "no address")
			return fmt.Errorf("resolver %s gave an unexpected answer for %s. It returned %s instead of %s",
				resolver, displayName, returned, textutil.JoinFirst(want, 3))
		}
		resolverCount := textutil.FormatCount(len(resolvers), "resolver")
		r.Text = fmt.Sprintf("%s resolves to %s on %s", displayName, textutil.JoinFirst(want, 3), resolverCount)
		return nil
	}
}

// mayBeCached reports whether the name changed so recently that a resolver may still have the
// previous response in its cache. It allows one extra second, because a TTL is counted in whole
// seconds.
func (c *Checker) mayBeCached(name string) (may bool) {
	c.Resolver.ForEachChange(name, func(changedAt time.Time, ttl time.Duration) {
		if time.Since(changedAt) < ttl+time.Second {
			may = true
		}
	})
	return may
}

// listParser returns a parser for a setting whose items are separated by commas or spaces. The
// parser converts each item with parse and appends it to *to. For an invalid item, it returns an
// error that consists of the item and problem.
func listParser(to *[]string, problem string, parse func(string) (string, error)) func(string) error {
	return func(text string) error {
		for _, item := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
			parsed, err := parse(item)
			if err != nil {
				return fmt.Errorf("%q %s", textutil.TruncateName(item), problem)
			}
			*to = append(*to, parsed)
		}
		return nil
	}
}

// queryResolver returns the addresses of the given type that a resolver reports for a name. Like an
// application, it queries over UDP, and then over TCP if the response is truncated (RFC 7766). A
// name that does not exist is not an error.
func queryResolver(
	ctx context.Context,
	dial func(context.Context, string, string) (net.Conn, error),
	resolver, name string,
	queryType uint16,
) (out []string, err error) {
	var answer *dns.Msg
	for _, network := range []string{"udp", "tcp"} {
		conn, err := dial(ctx, network, resolver)
		if err != nil {
			return nil, err
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		answer, _, err = (&dns.Client{Timeout: time.Minute}).ExchangeWithConn(new(dns.Msg).SetQuestion(name, queryType),
			&dns.Conn{Conn: conn})
		stop()
		_ = conn.Close()
		if err != nil {
			return nil, cmp.Or(ctx.Err(), err)
		}
		if !answer.Truncated {
			break
		}
	}
	if answer.Rcode != dns.RcodeSuccess && answer.Rcode != dns.RcodeNameError {
		return nil, errors.New("the response code is " + dns.RcodeToString[answer.Rcode])
	}
	for _, rr := range answer.Answer {
		if rr.Header().Rrtype == queryType {
			out = append(out, dns.Field(rr, 1))
		}
	}
	return out, nil
}
