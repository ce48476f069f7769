package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// resolverReport says whether a resolver, or this machine, follows a name.
type resolverReport struct {
	Resolver  string   `json:"resolver"` // its address, "local lookup" or "local connections"
	HonorsTTL bool     `json:"honors_ttl"`
	Result    string   `json:"result"`
	Stale     []string `json:"stale,omitempty"` // the addresses that it still gives, or the connections that are still there
}

// longestTest bounds how long resolvers are watched.
const longestTest = 3 * time.Minute

func (a *app) testResolvers(c *cobra.Command) action {
	resolvers := c.Flags().StringSlice("resolver", nil, "addresses of the resolvers to test, as ADDRESS or ADDRESS:PORT")
	here := c.Flags().Bool("local", false, "test this machine's name resolution and its open connections")
	c.MarkFlagsOneRequired("resolver", "local")
	return func(ctx context.Context, args []string) error {
		own, err := a.ownAnswer(ctx, args[0])
		if err != nil {
			return err
		}
		watch := 2*time.Duration(own.ttl)*time.Second + 3*time.Second
		if watch > longestTest {
			return fmt.Errorf("cannot test %s, because its TTL of %d s is too long. The test would take %s. Lower the TTL first", args[0], own.ttl, watch)
		}
		reports := make([]resolverReport, len(*resolvers))
		var local []resolverReport
		var wg sync.WaitGroup
		for i, r := range *resolvers {
			wg.Go(func() { reports[i] = testResolver(ctx, own, r, watch) })
		}
		if *here {
			local, err = a.testHere(ctx, own, watch)
		}
		if wg.Wait(); err != nil {
			return err
		}
		if now, err := a.ownAnswer(ctx, args[0]); err != nil {
			return err
		} else if own.cluster != "" && !slices.Equal(now.addrs, own.addrs) {
			return fmt.Errorf("the results are invalid, because the address of %s changed during the test. Run the test again", args[0])
		}
		reports = append(reports, local...)
		if err := a.print(reports, func(w io.Writer) {
			for i, r := range reports {
				fmt.Fprintf(w, "%s%s: %s\n", textutil.Either(i < len(*resolvers), "resolver ", ""), r.Resolver, r.Result)
			}
		}); err != nil {
			return err
		}
		if slices.ContainsFunc(reports, func(r resolverReport) bool { return !r.HonorsTTL }) {
			return errors.New("at least one test did not pass, so clients may keep using an old address after a failover. " +
				"See docs/guides/client-routing.md")
		}
		return nil
	}
}

// ownAnswer is what the witnesses say of a name.
type ownAnswer struct {
	name    string
	ttl     uint32   // seconds
	addrs   []string // IPv4 and IPv6, sorted
	ask     uint16   // the type that has some
	cluster string   // whose primary it names, maybe by an alias
}

func (a *app) ownAnswer(ctx context.Context, name string) (ownAnswer, error) {
	own := ownAnswer{name: name}
	var t api.DNSTrace
	for _, typ := range []uint16{dns.TypeAAAA, dns.TypeA} {
		t = api.DNSTrace{}
		if err := a.get(ctx, "/v1/trace", url.Values{"name": {name}, "type": {dns.TypeToString[typ]}}, &t); err != nil {
			return own, err
		}
		for _, text := range t.Answer {
			if rr, err := dns.NewRR(text); err == nil && rr != nil && rr.Header().Rrtype == typ { // the address, not an alias on the way
				own.ttl, own.ask, own.addrs = rr.Header().Ttl, typ, append(own.addrs, dns.Field(rr, 1))
				if labels := dns.SplitDomainName(strings.ToLower(rr.Header().Name)); len(labels) > 2 && labels[0] == api.RolePrimary {
					own.cluster = labels[1]
				}
			}
		}
	}
	if slices.Sort(own.addrs); len(own.addrs) == 0 {
		return own, fmt.Errorf("cannot run the test, because the witnesses return no address for %s (%s). Check the name with `witnessctl dns trace`", name, t.Rcode)
	}
	return own, nil
}

// old returns those of some addresses that the witnesses do not give. It judges the name of a primary only: that of a pool may
// have other answers for other clients.
func (o ownAnswer) old(addrs []string) []string {
	return slices.DeleteFunc(addrs, func(addr string) bool { return o.cluster == "" || slices.Contains(o.addrs, addr) })
}

// stays words that somebody gives old addresses.
func (o ownAnswer) stays(old []string) string {
	return fmt.Sprintf("returns the stale address %s instead of %s", strings.Join(old, ", "), strings.Join(o.addrs, ", "))
}

// ttlSample is the TTL that a resolver gave at some time.
type ttlSample struct {
	at  time.Duration
	ttl uint32
}

func testResolver(ctx context.Context, own ownAnswer, resolver string, watch time.Duration) resolverReport {
	addr := resolver
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(resolver, "[]"), "53")
	}
	client := &dns.Client{Timeout: 2 * time.Second}
	var samples []ttlSample
	var last error
	var gives []string
	for began := time.Now(); time.Since(began) < watch && ctx.Err() == nil; {
		m := new(dns.Msg).SetQuestion(dns.Fqdn(own.name), own.ask)
		reply, _, err := client.ExchangeContext(ctx, m, addr)
		switch {
		case err != nil:
			last = err
		case reply.Rcode != dns.RcodeSuccess || len(reply.Answer) == 0:
			last = fmt.Errorf("the resolver returned %s without an address", dns.RcodeToString[reply.Rcode])
		default:
			samples = append(samples, ttlSample{time.Since(began), reply.Answer[len(reply.Answer)-1].Header().Ttl})
			gives = nil
			for _, rr := range reply.Answer {
				if rr.Header().Rrtype == own.ask {
					gives = append(gives, dns.Field(rr, 1))
				}
			}
		}
		retry.Sleep(ctx, 500*time.Millisecond)
	}
	if len(samples) < 3 {
		return resolverReport{Resolver: resolver, Result: fmt.Sprintf("could not be tested: %v", last)}
	}
	ok, says := judgeTTL(samples, own.ttl)
	old := own.old(gives) // at the end, when the TTL is over twice
	switch {
	case len(old) == 0:
		return resolverReport{Resolver: resolver, HonorsTTL: ok, Result: says}
	case ok:
		says = "the resolver honors the TTL, so caching is not the cause. " +
			"The resolver or an upstream server has its own record for the name, which overrides the witnesses' record"
	}
	return resolverReport{Resolver: resolver, Result: own.stays(old) + "; " + says, Stale: old}
}

// judgeTTL says whether a resolver counts down from at most ttl, and fetches anew when that is
// over. A second of difference is rounding.
func judgeTTL(samples []ttlSample, ttl uint32) (ok bool, says string) {
	expires := samples[0].at + time.Duration(samples[0].ttl)*time.Second
	for i, s := range samples {
		if s.ttl > ttl {
			return false, fmt.Sprintf("raises the TTL to %d s, although the witnesses set a TTL of %d s", s.ttl, ttl)
		}
		if i == 0 {
			continue
		}
		end := s.at + time.Duration(s.ttl)*time.Second
		fresh := s.ttl+1 >= ttl // as it comes from the witnesses
		switch {
		case end <= expires+1500*time.Millisecond && s.at <= expires+1500*time.Millisecond: // it counts down
		case fresh:
			expires = end
		default:
			return false, fmt.Sprintf("serves the record after its TTL has expired, and still reports a TTL of %d s", s.ttl)
		}
	}
	return true, fmt.Sprintf("honors the TTL of %d s", ttl)
}
