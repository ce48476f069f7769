package dnsfailover

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// buildUpdate builds an update with fill, encodes it, and parses it again. Some fields that
// identify the operation of a record are set only in a message from the wire.
func buildUpdate(t *testing.T, fill func(m *dns.Msg)) *dns.Msg {
	t.Helper()
	m := new(dns.Msg).SetUpdate("example.test.")
	fill(m)
	return mustUnpack(t, mustPack(t, m))
}

func parseRRs(t *testing.T, texts ...string) (out []dns.RR) {
	t.Helper()
	for _, text := range texts {
		out = append(out, must.Get(dns.NewRR(text))(t))
	}
	return out
}

func TestPrerequisites(t *testing.T) {
	z := mustIndex(t, benchZones(), benchCluster()).zones["example.test."]
	for _, tt := range []struct {
		name string
		fill func(m *dns.Msg)
		want int
	}{
		{"none", func(*dns.Msg) {}, dns.RcodeSuccess},
		{"name in use", func(m *dns.Msg) { m.NameUsed(parseRRs(t, "mail.example.test. A 0.0.0.0")) }, dns.RcodeSuccess},
		{
			"name not in use",
			func(m *dns.Msg) { m.NameUsed(parseRRs(t, "nx.example.test. A 0.0.0.0")) },
			dns.RcodeNameError,
		},
		{
			"an empty non-terminal is not in use",
			func(m *dns.Msg) { m.NameUsed(parseRRs(t, "deep.example.test. A 0.0.0.0")) },
			dns.RcodeNameError,
		},
		{
			"name wanted free",
			func(m *dns.Msg) { m.NameNotUsed(parseRRs(t, "nx.example.test. A 0.0.0.0")) },
			dns.RcodeSuccess,
		},
		{
			"name is taken",
			func(m *dns.Msg) { m.NameNotUsed(parseRRs(t, "MAIL.example.test. A 0.0.0.0")) },
			dns.RcodeYXDomain,
		},
		{"set exists", func(m *dns.Msg) { m.RRsetUsed(parseRRs(t, "mail.example.test. A 0.0.0.0")) }, dns.RcodeSuccess},
		{"set does not", func(m *dns.Msg) { m.RRsetUsed(parseRRs(t, "mail.example.test. MX 1 x.")) }, dns.RcodeNXRrset},
		{
			"set wanted absent",
			func(m *dns.Msg) { m.RRsetNotUsed(parseRRs(t, "mail.example.test. MX 1 x.")) },
			dns.RcodeSuccess,
		},
		{
			"set is there",
			func(m *dns.Msg) { m.RRsetNotUsed(parseRRs(t, "mail.example.test. A 0.0.0.0")) },
			dns.RcodeYXRrset,
		},
		{"values", func(m *dns.Msg) { m.Used(parseRRs(t, "mail.example.test. 0 A 192.0.2.25")) }, dns.RcodeSuccess},
		{
			"other values",
			func(m *dns.Msg) { m.Used(parseRRs(t, "mail.example.test. 0 A 192.0.2.26")) },
			dns.RcodeNXRrset,
		},
		{
			"one value of two",
			func(m *dns.Msg) { m.Used(parseRRs(t, "example.test. 0 MX 10 mail.example.test.")) },
			dns.RcodeNXRrset,
		},
		{
			"of a cluster",
			func(m *dns.Msg) { m.Used(parseRRs(t, "primary.pg.example.test. 0 A 10.0.0.1")) },
			dns.RcodeSuccess,
		},
		{"another zone", func(m *dns.Msg) { m.NameUsed(parseRRs(t, "x.other.test. A 0.0.0.0")) }, dns.RcodeNotZone},
		{
			"a TTL",
			func(m *dns.Msg) { m.Answer = parseRRs(t, "mail.example.test. 5 A 192.0.2.25") },
			dns.RcodeFormatError,
		},
	} {
		if got := z.checkPrerequisites(buildUpdate(t, tt.fill).Answer); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, dns.RcodeToString[got], dns.RcodeToString[tt.want])
		}
	}
}

func TestApplyUpdate(t *testing.T) {
	declared, errs := ParseRecords(recordZone(), "www A 192.0.2.1\nal CNAME www")
	written, more := ParseRecords(recordZone(), "_acme.www 60 TXT \"one\"\nh 60 A 192.0.2.7\nh 60 A 192.0.2.8")
	if len(errs)+len(more) > 0 {
		t.Fatal(errs, more)
	}
	before := FormatRecords("a.test", written)
	for _, tt := range []struct {
		name string
		fill func(m *dns.Msg)
		want string // want lists the records, or is "!" followed by the error.
	}{
		{
			"add to a set, with its TTL",
			func(m *dns.Msg) { m.Insert(parseRRs(t, "_acme.www.a.test. 30 TXT two")) },
			`_acme.www 30 TXT "one"|_acme.www 30 TXT "two"|h 60 A 192.0.2.7|h 60 A 192.0.2.8`,
		},
		{
			"what is there",
			func(m *dns.Msg) { m.Insert(parseRRs(t, "H.a.test. 60 A 192.0.2.7", "www.a.test. 60 A 192.0.2.1")) },
			before,
		},
		{
			"next to a configured record",
			func(m *dns.Msg) { m.Insert(parseRRs(t, "www.a.test. 60 A 192.0.2.2")) },
			`_acme.www 60 TXT "one"|h 60 A 192.0.2.7|h 60 A 192.0.2.8|www 60 A 192.0.2.2`,
		},
		{
			"cname rules are kept silently",
			func(m *dns.Msg) { m.Insert(parseRRs(t, "h.a.test. 60 CNAME x.", "al.a.test. 60 A 192.0.2.1")) },
			before,
		},
		{
			"a record",
			func(m *dns.Msg) { m.Remove(parseRRs(t, "h.a.test. A 192.0.2.7", "h.a.test. A 192.0.2.9")) },
			`_acme.www 60 TXT "one"|h 60 A 192.0.2.8`,
		},
		{"a set", func(m *dns.Msg) { m.RemoveRRset(parseRRs(t, "h.a.test. A 0.0.0.0")) }, `_acme.www 60 TXT "one"`},
		{
			"a name",
			func(m *dns.Msg) { m.RemoveName(parseRRs(t, "h.a.test. A 0.0.0.0", "nx.a.test. A 0.0.0.0")) },
			`_acme.www 60 TXT "one"`,
		},
		{"in their order", func(m *dns.Msg) {
			m.RemoveName(parseRRs(t, "h.a.test. A 0.0.0.0"))
			m.Insert(parseRRs(t, "h.a.test. 5 CNAME x.", "h.a.test. 5 CNAME y."))
		}, `_acme.www 60 TXT "one"|h 5 CNAME y.`},
		{
			"configured",
			func(m *dns.Msg) { m.RemoveName(parseRRs(t, "www.a.test. A 0.0.0.0")) },
			"!defined in the configuration",
		},
		{
			"configured, one value",
			func(m *dns.Msg) { m.Remove(parseRRs(t, "www.a.test. A 192.0.2.1")) },
			"!defined in the configuration",
		},
		{
			"SOA and NS stay",
			func(m *dns.Msg) { m.RemoveRRset(parseRRs(t, "a.test. NS x.", "a.test. SOA a. b. 1 2 3 4 5")) },
			before,
		},
		{
			"new NS",
			func(m *dns.Msg) { m.Insert(parseRRs(t, "a.test. 5 NS x.")) },
			"!generated from the zone configuration",
		},
	} {
		next, _, err := ApplyUpdate("a.test", declared, written, buildUpdate(t, tt.fill).Ns)
		if msg, bad := strings.CutPrefix(tt.want, "!"); bad {
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), msg) {
				t.Errorf("%s: %v", tt.name, err)
			}
			continue
		}
		again, errs := ParseRecords(recordZone(), strings.ReplaceAll(tt.want, "|", "\n"))
		if got, want := FormatRecords("a.test", next), FormatRecords("a.test", again); err != nil || len(errs) > 0 ||
			got != want {
			t.Errorf("%s: %v %v\n%swant\n%s", tt.name, err, errs, got, want)
		}
	}
	if got := FormatRecords("a.test", written); got != before {
		t.Errorf("the records before were changed:\n%s", got)
	}
}

func TestUpdatesAreRateLimitedPerKey(t *testing.T) {
	written, denied := map[string]int{}, 0
	s := newServer(t, Config{Source: benchSource(t), OnDenied: func(_, _, _ string) { denied++ }, Updates: UpdateConfig{
		Keys:  []TSIGKey{{Name: "wild.", Secret: transferSecret}, {Name: "calm.", Secret: transferSecret}},
		Write: func(_ context.Context, c Update) (uint64, error) { written[c.KeyName]++; return 0, nil },
	}})
	s.requestLimiter.Rate, s.requestLimiter.Burst = 0.001, 2
	s.publishView(s.cfg.Source.View())
	for _, key := range []string{"wild.", "wild.", "wild.", "calm."} {
		update := new(dns.Msg).SetUpdate("example.test.").SetTsig(key, dns.HmacSHA256, 300, time.Now().Unix())
		msg, _, _ := dns.TsigGenerate(update, transferSecret, "", false)
		s.answerUpdate(msg, netip.IPv6Loopback(), transportTCP)
	}
	if written["wild."] != 2 || written["calm."] != 1 || denied != 1 {
		t.Errorf("%v are written, %d refused", written, denied)
	}
}

// The asynchronous reply to an update comes from the address that was queried, because clients drop
// replies from other addresses.
func TestUpdateIsAnsweredFromTheAddressThatWasAsked(t *testing.T) {
	for _, portable := range []bool{false, true} {
		source := sourceOf(mustBuild(t, benchZones()))
		at := startServer(t, Config{
			Addrs: []string{"0.0.0.0:0"}, Source: source, PortableUDP: portable,
			Updates: UpdateConfig{Write: func(context.Context, Update) (uint64, error) { return 0, nil }},
		})[0]
		client := &dns.Client{Timeout: time.Second}
		asked := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), at.Port()).String()
		var reply *dns.Msg
		var err error
		for range 10 { // Datagrams may be lost.
			if reply, _, err = client.Exchange(new(dns.Msg).SetUpdate("example.test."), asked); err == nil {
				break
			}
		}
		if err != nil || reply.Rcode != dns.RcodeRefused {
			t.Errorf("portable %t: %v, %v", portable, reply, err)
		}
	}
}
