package parent

import (
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// fakeNetwork maps the address of each fake name server to its zone file. The servers do not
// recurse, and a server with an empty zone file does not reply.
type fakeNetwork map[string]string

const resolver = "192.0.2.53:53"

// dial connects to a fake name server, which answers one query from its zone file. The reply is
// authoritative unless the file starts with "; referral". A first line such as "; SERVFAIL" sets
// the response code.
func (w fakeNetwork) dial(_ context.Context, _, address string) (net.Conn, error) {
	text, known := w[address]
	if !known {
		return nil, &net.OpError{Op: "dial", Err: syscall.ENETUNREACH}
	}
	near, far := net.Pipe()
	go func() {
		defer func() { _ = far.Close() }()
		conn := &dns.Conn{Conn: far}
		m, err := conn.ReadMsg()
		if err != nil || text == "" {
			return
		}
		reply := new(dns.Msg).SetReply(m)
		reply.Authoritative = !strings.HasPrefix(text, "; referral")
		if status, _, _ := strings.Cut(strings.TrimPrefix(text, "; "), "\n"); dns.StringToRcode[status] > 0 {
			reply.Rcode = dns.StringToRcode[status]
		}
		parser := dns.NewZoneParser(strings.NewReader(text), ".", "")
		for rr, ok := parser.Next(); ok; rr, ok = parser.Next() {
			if rr.Header().Name == m.Question[0].Name && rr.Header().Rrtype == m.Question[0].Qtype {
				reply.Answer = append(reply.Answer, rr)
			}
			if rr.Header().Rrtype == dns.TypeSOA {
				reply.Ns = append(reply.Ns, rr)
			}
		}
		_ = conn.WriteMsg(reply)
	}()
	return near, nil
}

// matchesError reports whether the text of err contains want. An empty want matches only a nil
// error.
func matchesError(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), want)
}

func TestCheckDSPublished(t *testing.T) {
	const both = "db.dept.example.org. 3600 IN DS 1 13 2 aa\ndb.dept.example.org. 3600 IN DS 2 13 2 bb\n"
	const old = "db.dept.example.org. 7200 IN DS 1 13 2 aa\n"
	servers := func(n1, n2, n2v6 string) fakeNetwork {
		w := fakeNetwork{
			resolver: `; referral
example.org. 60 IN NS n2.example.net.
example.org. 60 IN NS n1.example.net.
org. 60 IN NS wrong.example.net.
n1.example.net. 60 IN A 192.0.2.1
n2.example.net. 60 IN A 192.0.2.2
n2.example.net. 60 IN AAAA 2001:db8::2
`,
			"192.0.2.1:53": n1, "192.0.2.2:53": n2,
		}
		if n2v6 != "no route" {
			w["[2001:db8::2]:53"] = n2v6
		}
		return w
	}
	many := ""
	for i := range maxServers + 1 {
		many += fmt.Sprintf("example.org. 60 IN NS n%d.example.net.\n", i)
	}
	for name, c := range map[string]struct {
		world   fakeNetwork
		servers []string
		ttl     time.Duration
		fault   string // The error must contain this text; "" means success.
	}{
		"all have it":  {servers(both, both, both), nil, time.Hour, ""},
		"no IPv6 here": {servers(both, both, "no route"), nil, time.Hour, ""},
		"one has the old one": {
			servers(both, old, both),
			nil,
			2 * time.Hour,
			"n2.example.net. (192.0.2.2:53): the server has no DS record for the expected DNSSEC key. " +
				"It has DS records only for other keys: 1",
		},
		"one address has the old": {
			servers(both, both, old),
			nil,
			2 * time.Hour,
			"n2.example.net. ([2001:db8::2]:53): the server has no DS record for the expected DNSSEC key",
		},
		"one has none": {
			servers("; empty", both, both),
			nil,
			time.Hour,
			"n1.example.net. (192.0.2.1:53): the server has no DS record",
		},
		"one is silent": {servers("", both, both), nil, time.Hour, "n1.example.net. (192.0.2.1:53): "},
		"one refers elsewhere": {
			servers("; referral\n"+both, both, both),
			nil,
			time.Hour,
			"is not authoritative for the parent zone",
		},
		"one cannot be reached": {
			servers(both, "", "no route"), nil, time.Hour, "n2.example.net. ([2001:db8::2]:53): ",
		},
		"the resolver is gone": {
			fakeNetwork{},
			nil,
			0,
			"cannot query the parent name servers of db.dept.example.org.: resolver ",
		},
		"thousands of servers": {fakeNetwork{resolver: "; referral\n" + many}, nil, 0, "has 65 name servers"},
		"no zone above":        {fakeNetwork{resolver: "; empty"}, nil, 0, "no NS records for any parent domain"},
		"configured": {
			fakeNetwork{"192.0.2.7:53": both, "192.0.2.8:5353": both},
			[]string{"192.0.2.7", "192.0.2.8:5353"},
			time.Hour,
			"",
		},
		"configured, one is wrong": {
			fakeNetwork{"192.0.2.7:53": both, "192.0.2.8:5353": old},
			[]string{"192.0.2.7", "192.0.2.8:5353"},
			2 * time.Hour,
			"192.0.2.8:5353",
		},
		"configured, one is missing": {
			fakeNetwork{"192.0.2.7:53": both},
			[]string{"192.0.2.7", "192.0.2.8"},
			time.Hour,
			"192.0.2.8:53",
		},
	} {
		t.Run(name, func(t *testing.T) {
			client := Client{Resolvers: func() ([]string, error) { return []string{resolver}, nil }, Dial: c.world.dial}
			answer, err := client.CheckDSPublished(t.Context(), "db.dept.example.org", c.servers,
				func(ds *dns.DS) bool { return ds.KeyTag == 2 })
			if !matchesError(err, c.fault) {
				t.Errorf("%v, want %q", err, c.fault)
			}
			if answer.TTL != c.ttl || err == nil && len(answer.Servers) != 2 {
				t.Errorf("%+v", answer)
			}
		})
	}
}

// TestCheckDSRemoved checks that the DS record counts as removed only if every server of the parent
// zone denies it.
func TestCheckDSRemoved(t *testing.T) {
	const none, old = "; empty\norg. 60 IN SOA a. b. 1 1 1 1 1\n", "db.example.org. 7200 IN DS 1 13 2 aa\n"
	for name, c := range map[string]struct {
		second string
		fault  string // The error must contain this text; "" means success.
	}{
		"gone":                  {none, ""},
		"there is no such name": {"; NXDOMAIN\n" + none, ""},
		"one still has it":      {old, "192.0.2.8:53): the server still has DS records for these key tags: 1"},
		"one is silent":         {"", "192.0.2.8:53"},
		"one is ill":            {"; SERVFAIL", "the server returned SERVFAIL"},
		"one refers elsewhere":  {"; referral\n" + none, "is not authoritative for the parent zone"},
		"one is the zone's own": {
			"; empty\ndb.example.org. 60 IN SOA a. b. 1 1 1 1 1\n",
			"is not authoritative for the parent zone",
		},
		"one belongs to another zone": {
			"; empty\nexample.com. 60 IN SOA a. b. 1 1 1 1 1\n",
			"is not authoritative for the parent zone",
		},
		"one is not authoritative": {"; empty", "is not authoritative for the parent zone"},
	} {
		client := Client{Dial: fakeNetwork{"192.0.2.7:53": none, "192.0.2.8:53": c.second}.dial}
		answer, err := client.CheckDSRemoved(t.Context(), "DB.example.org", []string{"192.0.2.7", "192.0.2.8"})
		if !matchesError(err, c.fault) {
			t.Errorf("%s: %v, want %q", name, err, c.fault)
		}
		if answer.HasDS != (c.second == old) {
			t.Errorf("%s: %+v", name, answer)
		}
	}
}
