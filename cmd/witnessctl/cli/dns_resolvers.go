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
	"github.com/quorate/quorate/witness/api"
)

// resolverReport says whether a resolver, or this machine, follows a name.
type resolverReport struct {
	Resolver string   `json:"resolver"` // its address, "look-up here" or "connections here"
	Honours  bool     `json:"honours"`
	Says     string   `json:"says"`
	Old      []string `json:"old,omitempty"` // the addresses that it still gives, or the connections that are still there
}

// longestTest bounds how long resolvers are watched.
const longestTest = 3 * time.Minute

func (a *app) testResolvers(c *cobra.Command) action {
	resolvers := c.Flags().StringSlice("resolver", nil, "addresses of resolvers, with or without a port")
	here := c.Flags().Bool("here", false, "also look at this machine: what its programs look up, and where they are connected")
	c.MarkFlagsOneRequired("resolver", "here")
	return func(ctx context.Context, args []string) error {
		own, err := a.ownAnswer(ctx, args[0])
		if err != nil {
			return err
		}
		watch := 2*time.Duration(own.ttl)*time.Second + 3*time.Second
		if watch > longestTest {
			return fmt.Errorf("the TTL of %s is %d s: testing that would take %s; lower the TTL first", args[0], own.ttl, watch)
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
			return fmt.Errorf("%s has changed during the test, so nobody can be judged: run it again", args[0])
		}
		reports = append(reports, local...)
		if err := a.print(reports, func(w io.Writer) {
			for _, r := range reports {
				fmt.Fprintf(w, "%s: %s\n", r.Resolver, r.Says)
			}
		}); err != nil {
			return err
		}
		if slices.ContainsFunc(reports, func(r resolverReport) bool { return !r.Honours }) {
			return errors.New("not all have shown that they follow the name; docs/followers.md has the setting for each")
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
	var t api.Trace
	for _, typ := range []uint16{dns.TypeAAAA, dns.TypeA} {
		t = api.Trace{}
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
		return own, fmt.Errorf("the witnesses have no address for %s: %s", name, t.Rcode)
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
	return fmt.Sprintf("has not followed: it gives %s, the witnesses %s", strings.Join(old, ", "), strings.Join(o.addrs, ", "))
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
			last = fmt.Errorf("it answers %s without an address", dns.RcodeToString[reply.Rcode])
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
		return resolverReport{Resolver: resolver, Says: fmt.Sprintf("no verdict: %v", last)}
	}
	ok, says := judgeTTL(samples, own.ttl)
	old := own.old(gives) // at the end, when the TTL is over twice
	switch {
	case len(old) == 0:
		return resolverReport{Resolver: resolver, Honours: ok, Says: says}
	case ok:
		says = "its TTLs are right, so it has a record of its own, or asks somebody who has"
	}
	return resolverReport{Resolver: resolver, Says: own.stays(old) + "; " + says, Old: old}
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
