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

	"quorate/witness/httpapi"
)

// resolverReport says how a resolver treats the TTL of a name.
type resolverReport struct {
	Resolver string `json:"resolver"`
	Honours  bool   `json:"honours"`
	Says     string `json:"says"`
}

// longestTest bounds how long resolvers are watched.
const longestTest = 3 * time.Minute

func (a *app) testResolvers(c *cobra.Command) action {
	var resolvers []string
	c.Flags().StringSliceVar(&resolvers, "resolver", nil, "addresses of resolvers, with or without a port")
	_ = c.MarkFlagRequired("resolver")
	return func(ctx context.Context, args []string) error {
		ttl, err := a.ownTTL(ctx, args[0])
		if err != nil {
			return err
		}
		watch := 2*time.Duration(ttl)*time.Second + 3*time.Second
		if watch > longestTest {
			return fmt.Errorf("the TTL of %s is %d s: testing that would take %s; lower the TTL first", args[0], ttl, watch)
		}
		reports := make([]resolverReport, len(resolvers))
		var wg sync.WaitGroup
		for i, r := range resolvers {
			wg.Go(func() { reports[i] = testResolver(ctx, args[0], r, ttl, watch) })
		}
		wg.Wait()
		if err := a.print(reports, func(w io.Writer) {
			for _, r := range reports {
				fmt.Fprintf(w, "%s: %s\n", r.Resolver, r.Says)
			}
		}); err != nil {
			return err
		}
		if slices.ContainsFunc(reports, func(r resolverReport) bool { return !r.Honours }) {
			return errors.New("not every resolver has shown that it honours the TTL")
		}
		return nil
	}
}

// ownTTL returns the TTL in seconds with which the witnesses answer a name.
func (a *app) ownTTL(ctx context.Context, name string) (uint32, error) {
	var t httpapi.Trace
	if err := a.get(ctx, "/v1/trace", url.Values{"name": {name}}, &t); err != nil {
		return 0, err
	}
	for i := len(t.Answer) - 1; i >= 0; i-- { // the address, not an alias on the way
		if rr, err := dns.NewRR(t.Answer[i]); err == nil && rr != nil {
			return rr.Header().Ttl, nil
		}
	}
	return 0, fmt.Errorf("the witnesses have no address for %s: %s", name, t.Rcode)
}

// ttlSample is the TTL that a resolver gave at some time.
type ttlSample struct {
	at  time.Duration
	ttl uint32
}

func testResolver(ctx context.Context, name, resolver string, ttl uint32, watch time.Duration) resolverReport {
	addr := resolver
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(resolver, "[]"), "53")
	}
	client := &dns.Client{Timeout: 2 * time.Second}
	var samples []ttlSample
	var last error
	for began := time.Now(); time.Since(began) < watch && ctx.Err() == nil; {
		m := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
		reply, _, err := client.ExchangeContext(ctx, m, addr)
		switch {
		case err != nil:
			last = err
		case reply.Rcode != dns.RcodeSuccess || len(reply.Answer) == 0:
			last = fmt.Errorf("it answers %s without an address", dns.RcodeToString[reply.Rcode])
		default:
			samples = append(samples, ttlSample{time.Since(began), reply.Answer[len(reply.Answer)-1].Header().Ttl})
		}
		pause(ctx, 500*time.Millisecond)
	}
	if len(samples) < 3 {
		return resolverReport{Resolver: resolver, Says: fmt.Sprintf("no verdict: %v", last)}
	}
	ok, says := judgeTTL(samples, ttl)
	return resolverReport{resolver, ok, says}
}

// judgeTTL says whether a resolver counts down from at most ttl, and fetches anew when that is
// over. A second of difference is rounding.
func judgeTTL(samples []ttlSample, ttl uint32) (ok bool, says string) {
	expires := samples[0].at + time.Duration(samples[0].ttl)*time.Second
	for i, s := range samples {
		if s.ttl > ttl {
			return false, fmt.Sprintf("raises the TTL: it answers with %d s, the witnesses with %d", s.ttl, ttl)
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
			return false, fmt.Sprintf("goes on answering after the TTL is over, with %d s", s.ttl)
		}
	}
	return true, fmt.Sprintf("honours the TTL of %d s", ttl)
}
