package daemon

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// startWebServer starts a web server on a loopback address. It responds to every request with
// "well".
func startWebServer(t *testing.T, ip string, port int) (listener net.Listener) {
	t.Helper()
	l := must.Get(net.Listen("tcp", fmt.Sprintf("%s:%d", ip, port)))(t)
	server := &httptest.Server{
		Listener: l,
		Config: &http.Server{
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "well") }),
		},
	}
	server.Start()
	t.Cleanup(server.Close)
	return l
}

// lookupAddresses queries one witness for the A records of name, and returns the sorted addresses.
func (c *testCluster) lookupAddresses(node int, name string) ([]string, error) {
	m := new(dns.Msg).SetQuestion(name, dns.TypeA)
	reply, _, err := (&dns.Client{Timeout: 5 * time.Second}).ExchangeContext(c.ctx, m, c.nodes[node].DNSAddr)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok {
			out = append(out, a.A.String())
		}
	}
	slices.Sort(out)
	return out, nil
}

// waitForAddresses waits until all witnesses resolve name to the addresses in want, and returns how
// long that took.
func (c *testCluster) waitForAddresses(name string, want ...string) time.Duration {
	c.Helper()
	began := time.Now()
	for i := range c.nodes {
		for {
			got, err := c.lookupAddresses(i, name)
			if err == nil && slices.Equal(got, want) {
				break
			}
			if time.Since(began) > waitTimeout {
				c.Fatalf("w%d answers %v (%v), want %v", i+1, got, err, want)
			}
			time.Sleep(time.Millisecond)
		}
	}
	return time.Since(began)
}

// Three real witnesses check two web servers. When one server fails, all witnesses answer with the
// other. An operator's override takes effect at once.
func TestPoolOfThreeWitnesses(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	first := startWebServer(t, "127.0.0.21", ports.Port(t))
	port := first.Addr().(*net.TCPAddr).Port
	startWebServer(t, "127.0.0.22", port)
	config := fmt.Sprintf(`
zones:
- {name: web.test, ns: [{name: ns, address: 127.0.0.1}], records: "www CNAME app"}
pools:
- name: app
  zone: web.test
  check: {kind: http, port: %d, body_contains: well, interval: 200ms, rise: 1}
  targets:
  - {name: a, addresses: [127.0.0.21], priority: 1}
  - {name: b, addresses: [127.0.0.22], priority: 2}
`, port)
	c.applyConfig(0, config)
	c.waitForAddresses("www.web.test.", "127.0.0.21")
	force := func(request string) {
		t.Helper()
		if code, body := c.callWithQuorum(1, http.MethodPost, "/v1/pools/app", request); code != http.StatusOK {
			t.Fatalf("%d %s", code, body)
		}
	}
	var took []time.Duration
	for range 10 {
		force(`{"target":"b","state":"primary","by":"anna","reason":"test"}`)
		took = append(took, c.waitForAddresses("www.web.test.", "127.0.0.22"))
		force(`{"state":"clear","by":"anna","reason":"test"}`)
		took = append(took, c.waitForAddresses("www.web.test.", "127.0.0.21"))
	}
	slices.Sort(took)
	t.Logf("from the acknowledgment of the request to the answers of all witnesses: median %s, longest %s",
		took[len(took)/2], took[len(took)-1])
	_ = first.Close()
	t.Logf("a dead target left the answers of all witnesses after %s",
		c.waitForAddresses("www.web.test.", "127.0.0.22"))
}

// A zone key that was created through one witness produces the same signatures on all witnesses.
func TestZoneKeyOfThreeWitnesses(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	c.applyConfig(0, "zones: [{name: web.test, ns: [{name: ns, address: 127.0.0.1}]}]")
	// The request fails until the witnesses have a data key.
	c.callUntilStatus(http.StatusOK, 1, "POST", "/v1/zone-keys/web.test", `{"by":"anna"}`)
	query := func(node int, typ uint16) []dns.RR {
		m := new(dns.Msg).SetQuestion("web.test.", typ)
		m.SetEdns0(1232, true)
		reply, _, err := (&dns.Client{Timeout: 5 * time.Second}).ExchangeContext(c.ctx, m, c.nodes[node].DNSAddr)
		if err != nil {
			return nil
		}
		return reply.Answer
	}
	var signatures []string
	for i := range c.nodes {
		c.eventually(fmt.Sprintf("w%d signs", i+1), func() error {
			soa, keys := query(i, dns.TypeSOA), query(i, dns.TypeDNSKEY)
			if len(soa) != 2 || len(keys) != 2 {
				return fmt.Errorf("SOA %v, DNSKEY %v", soa, keys)
			}
			sig := soa[1].(*dns.RRSIG)
			signatures = append(signatures, sig.Signature)
			return sig.Verify(keys[0].(*dns.DNSKEY), soa[:1])
		})
	}
	if signatures = slices.Compact(signatures); len(signatures) != 1 {
		t.Errorf("the witnesses sign differently: %v", signatures)
	}
	if cds := query(0, dns.TypeCDS); len(cds) != 0 {
		t.Errorf("CDS records were published before the key had propagated: %v", cds)
	}
}
