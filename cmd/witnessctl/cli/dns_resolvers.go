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

// resolverReport is the result of one test of `dns test`. It shows whether a resolver, or this
// machine, would follow a change of a name in time.
type resolverReport struct {
	// Resolver is the resolver's address, "local lookup" or "local connections".
	Resolver  string `json:"resolver"`
	HonorsTTL bool   `json:"honors_ttl"`
	Result    string `json:"result"`
	// Stale lists the outdated addresses that were returned, or the connections that stayed open.
	Stale []string `json:"stale,omitempty"`
}

// maxResolverTestDuration limits how long resolvers are observed.
const maxResolverTestDuration = 3 * time.Minute

// testResolvers defines the flags of `dns test` and returns its action. The action observes the
// given resolvers, and with --local this machine, for a little more than twice the name's TTL. It
// fails unless all of them would follow a failover.
func (a *app) testResolvers(c *cobra.Command) action {
	resolvers := c.Flags().StringSlice("resolver", nil,
		"addresses of the resolvers to test, as ADDRESS or ADDRESS:PORT")
	testLocal := c.Flags().Bool("local", false, "test this machine's name resolution and its open connections")
	c.MarkFlagsOneRequired("resolver", "local")
	return func(ctx context.Context, args []string) error {
		answer, err := a.fetchAuthoritativeAnswer(ctx, args[0])
		if err != nil {
			return err
		}
		watch := 2*time.Duration(answer.ttl)*time.Second + 3*time.Second
		if watch > maxResolverTestDuration {
			return fmt.Errorf("cannot test %s, because its TTL of %d s is too long. The test waits for the TTL to "+
				"expire twice, which would take %s. Lower the TTL first", args[0], answer.ttl, watch)
		}
		reports := make([]resolverReport, len(*resolvers))
		var local []resolverReport
		var wg sync.WaitGroup
		for i, r := range *resolvers {
			wg.Go(func() { reports[i] = testResolver(ctx, answer, r, watch) })
		}
		if *testLocal {
			local, err = a.testLocalMachine(ctx, answer, watch)
		}
		wg.Wait()
		if err != nil {
			return err
		}
		if now, err := a.fetchAuthoritativeAnswer(ctx, args[0]); err != nil {
			return err
		} else if answer.cluster != "" && !slices.Equal(now.addrs, answer.addrs) {
			return fmt.Errorf("the results are invalid, because the address of %s changed during the test. "+
				"Run the test again", args[0])
		}
		reports = append(reports, local...)
		if err := a.print(reports, func(w io.Writer) {
			for i, r := range reports {
				prefix := ""
				if i < len(*resolvers) {
					prefix = "resolver "
				}
				fmt.Fprintf(w, "%s%s: %s\n", prefix, r.Resolver, r.Result)
			}
		}); err != nil {
			return err
		}
		if slices.ContainsFunc(reports, func(r resolverReport) bool { return !r.HonorsTTL }) {
			return errors.New("at least one test did not pass. " +
				"Clients may keep using an old address after a failover. " +
				"See docs/guides/client-routing.md")
		}
		return nil
	}
}

// authoritativeAnswer is the DNS response that the witnesses themselves give for a name.
type authoritativeAnswer struct {
	name      string
	ttl       uint32   // ttl is in seconds.
	addrs     []string // addrs has the IPv4 and IPv6 addresses, sorted.
	queryType uint16   // queryType is a record type (A or AAAA) for which the name has addresses.
	cluster   string   // cluster is set if the name, or the target of its CNAME, is the primary of that cluster.
}

// fetchAuthoritativeAnswer asks the witnesses for the addresses and the TTL of a name. It returns
// an error if the name has no address.
func (a *app) fetchAuthoritativeAnswer(ctx context.Context, name string) (authoritativeAnswer, error) {
	answer := authoritativeAnswer{name: name}
	var trace api.DNSTrace
	for _, typ := range []uint16{dns.TypeAAAA, dns.TypeA} {
		trace = api.DNSTrace{}
		params := url.Values{"name": {name}, "type": {dns.TypeToString[typ]}}
		if err := a.get(ctx, "/v1/trace", params, &trace); err != nil {
			return answer, err
		}
		for _, text := range trace.Answer {
			rr, err := dns.NewRR(text)
			if err != nil || rr == nil || rr.Header().Rrtype != typ {
				continue // This skips the CNAME records that lead to the address.
			}
			answer.ttl = rr.Header().Ttl
			answer.queryType = typ
			answer.addrs = append(answer.addrs, dns.Field(rr, 1))
			// The name of a primary has the form primary.CLUSTER.ZONE.
			labels := dns.SplitDomainName(strings.ToLower(rr.Header().Name))
			if len(labels) > 2 && labels[0] == api.RolePrimary {
				answer.cluster = labels[1]
			}
		}
	}
	slices.Sort(answer.addrs)
	if len(answer.addrs) == 0 {
		return answer, fmt.Errorf("cannot run the test. The witnesses return no address for %s (DNS response code "+
			"%s). Check the name with `witnessctl dns trace`", name, trace.Rcode)
	}
	return answer, nil
}

// filterStale returns the addresses in addrs that the witnesses do not return. It modifies addrs.
// The result is empty unless the name is that of a primary, because a pool may give different
// responses to different clients.
func (o authoritativeAnswer) filterStale(addrs []string) []string {
	return slices.DeleteFunc(addrs, func(addr string) bool { return o.cluster == "" || slices.Contains(o.addrs, addr) })
}

// describeStale returns the text that reports stale addresses together with the correct ones.
func (o authoritativeAnswer) describeStale(stale []string) string {
	return fmt.Sprintf("returns the stale address %s instead of %s",
		strings.Join(stale, ", "), strings.Join(o.addrs, ", "))
}

// ttlSample is the TTL, in seconds, that a resolver returned at a time after the start of the test.
type ttlSample struct {
	at  time.Duration
	ttl uint32
}

// testResolver queries a resolver twice per second for the duration watch. It reports whether the
// resolver honors the TTL, and whether its last response had a stale address.
func testResolver(
	ctx context.Context, answer authoritativeAnswer, resolver string, watch time.Duration,
) resolverReport {
	addr := resolver
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(resolver, "[]"), "53")
	}
	client := &dns.Client{Timeout: 2 * time.Second}
	var samples []ttlSample
	var lastErr error
	var returned []string
	for began := time.Now(); time.Since(began) < watch && ctx.Err() == nil; {
		m := new(dns.Msg).SetQuestion(dns.Fqdn(answer.name), answer.queryType)
		reply, _, err := client.ExchangeContext(ctx, m, addr)
		switch {
		case err != nil:
			lastErr = err
		case reply.Rcode != dns.RcodeSuccess || len(reply.Answer) == 0:
			lastErr = fmt.Errorf("the resolver returned %s without an address", dns.RcodeToString[reply.Rcode])
		default:
			samples = append(samples, ttlSample{time.Since(began), reply.Answer[len(reply.Answer)-1].Header().Ttl})
			returned = nil
			for _, rr := range reply.Answer {
				if rr.Header().Rrtype == answer.queryType {
					returned = append(returned, dns.Field(rr, 1))
				}
			}
		}
		retry.Sleep(ctx, 500*time.Millisecond)
	}
	if len(samples) < 3 {
		return resolverReport{Resolver: resolver, Result: fmt.Sprintf("could not be tested: %v", lastErr)}
	}
	ok, result := evaluateTTLSamples(samples, answer.ttl)
	stale := answer.filterStale(returned) // This checks only the last response, when the TTL has passed twice.
	switch {
	case len(stale) == 0:
		return resolverReport{Resolver: resolver, HonorsTTL: ok, Result: result}
	case ok:
		result = "honors the TTL, so caching is not the cause. Check whether the resolver or its " +
			"upstream server overrides this name with a local record"
	}
	result = answer.describeStale(stale) + ". The resolver " + result
	return resolverReport{Resolver: resolver, Result: result, Stale: stale}
}

// evaluateTTLSamples reports whether a resolver counts down from at most ttl seconds, and fetches
// the record again when it expires. A difference of one second is treated as rounding. samples must
// not be empty.
func evaluateTTLSamples(samples []ttlSample, ttl uint32) (ok bool, result string) {
	expires := samples[0].at + time.Duration(samples[0].ttl)*time.Second
	for i, s := range samples {
		if s.ttl > ttl {
			return false, fmt.Sprintf("raises the TTL to %d s, although the witnesses set a TTL of %d s", s.ttl, ttl)
		}
		if i == 0 {
			continue
		}
		end := s.at + time.Duration(s.ttl)*time.Second
		fresh := s.ttl+1 >= ttl // The record has the full TTL, as it comes from the witnesses.
		tolerated := expires + 1500*time.Millisecond
		switch {
		case end <= tolerated && s.at <= tolerated:
			// The resolver is counting down the record that it has cached.
		case fresh:
			expires = end
		default:
			return false, fmt.Sprintf("serves the record after its TTL has expired (reported TTL: %d s)",
				s.ttl)
		}
	}
	return true, fmt.Sprintf("honors the TTL of %d s", ttl)
}
