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

func (c *Checker) dns(s *settings) probe {
	var name string
	var resolvers, expect []string
	s.read(options.Fields{
		"name": &name,
		"expect": list(&expect, "is not an IP address", func(text string) (string, error) {
			ip, err := netip.ParseAddr(text)
			return ip.String(), err
		}),
		"resolvers": list(&resolvers, "is not an IP address or IP:PORT", func(text string) (string, error) {
			if _, err := netip.ParseAddr(text); err == nil {
				return net.JoinHostPort(text, "53"), nil
			}
			_, err := netip.ParseAddrPort(text)
			return text, err
		}),
	})
	if _, ok := dns.IsDomainName(name); !ok && (name != "" || s.spec.Cluster == "") {
		s.Add("name: must be a DNS name such as db.example.org. To check the DNS name of a cluster's primary, set `cluster` instead")
	}
	if len(resolvers) > maxResolvers {
		s.Add("resolvers: at most %d resolvers are allowed", maxResolvers)
	}
	return func(ctx context.Context, r *alert.CheckResult) (err error) {
		name, want, resolvers, dial := name, expect, resolvers, c.Dial
		if cl := c.Node.State().Cluster(s.spec.Cluster); name == "" && (cl == nil || cl.Spec.Zone == "") {
			return errors.New("there is no DNS name to check, because the cluster has no zone. Set `name` in the check's settings")
		} else if name == "" {
			name = "primary." + cl.Name + "." + cl.Spec.Zone
		}
		name = textutil.FQDN(name)
		if len(want) == 0 && c.Resolver != nil {
			want = c.Resolver.Addresses(name)
		}
		if len(want) == 0 {
			return fmt.Errorf("the check does not know which address to expect for %s. If Quorate does not serve this name, set `expect`", name)
		}
		if len(resolvers) == 0 { // those of the machine may well be on it
			if resolvers, err = parent.SystemResolvers(); err != nil {
				return fmt.Errorf("cannot find the system's DNS resolvers. Set `resolvers` in the check's settings. Cause: %w", err)
			}
			dial = c.DialResolver
		}
		typ := textutil.Either(slices.ContainsFunc(want, func(ip string) bool { return !strings.Contains(ip, ":") }), dns.TypeA, dns.TypeAAAA)
		for _, resolver := range resolvers {
			got, err := resolve(ctx, dial, resolver, name, typ)
			if err != nil {
				return fmt.Errorf("resolver %s failed to resolve %s: %w", resolver, name, err)
			}
			wrong := len(got) == 0 || slices.ContainsFunc(got, func(ip string) bool { return !slices.Contains(want, ip) })
			if wrong && len(expect) == 0 && c.mayBeCached(name) {
				return errNoVerdict
			} else if wrong {
				return fmt.Errorf("resolver %s returned %s for %s (expected %s)", resolver, cmp.Or(textutil.JoinFirst(got, 3), "no address"), name, textutil.JoinFirst(want, 3))
			}
		}
		r.Text = fmt.Sprintf("%s resolves to %s on %s", name, textutil.JoinFirst(want, 3), textutil.FormatCount(len(resolvers), "resolver"))
		return nil
	}
}

// mayBeCached says whether a resolver may still have the answer before this one. A TTL is counted in whole seconds.
func (c *Checker) mayBeCached(name string) (may bool) {
	c.Resolver.ForEachChange(name, func(at time.Time, ttl time.Duration) { may = may || time.Since(at) < ttl+time.Second })
	return may
}

func list(to *[]string, fault string, parse func(string) (string, error)) func(string) error {
	return func(text string) error {
		for _, word := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
			parsed, err := parse(word)
			if err != nil {
				return fmt.Errorf("%q %s", textutil.TruncateName(word), fault)
			}
			*to = append(*to, parsed)
		}
		return nil
	}
}

// resolve asks as an application does: over UDP, and over TCP if the answer is cut (RFC 7766).
func resolve(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), resolver, name string, typ uint16) (out []string, err error) {
	var answer *dns.Msg
	for _, network := range []string{"udp", "tcp"} {
		conn, err := dial(ctx, network, resolver)
		if err != nil {
			return nil, err
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		answer, _, err = (&dns.Client{Timeout: time.Minute}).ExchangeWithConn(new(dns.Msg).SetQuestion(name, typ), &dns.Conn{Conn: conn})
		stop()
		if _ = conn.Close(); err != nil {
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
		if rr.Header().Rrtype == typ {
			out = append(out, dns.Field(rr, 1))
		}
	}
	return out, nil
}
