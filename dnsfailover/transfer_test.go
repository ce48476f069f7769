package dnsfailover

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

const transferSecret = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"

var transferKey = TSIGKey{Name: "xfr.example.test", Secret: transferSecret}

// allowAllTransfers lets every client transfer zones.
var allowAllTransfers = TransferConfig{
	Allow: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")},
}

// randomView returns the standard test zone with additional random records.
func randomView(t testing.TB, index uint64, rnd *rand.Rand) *View {
	zones := benchZones()
	for i := range 20 {
		if rnd.IntN(3) == 0 {
			continue
		}
		rs := RRset{Name: fmt.Sprintf("r%d", i), Type: dns.TypeA, TTL: uint32(5 + rnd.IntN(2))}
		for j := range 1 + rnd.IntN(3) {
			rs.Values = append(rs.Values, fmt.Sprintf("192.0.2.%d", 10*j+rnd.IntN(10)))
		}
		zones[0].Records = append(zones[0].Records, rs)
	}
	return buildAt(t, index, zones, []ClusterView{benchCluster()})
}

// transferZone transfers the test zone with AXFR, or with IXFR from serial if incremental is true.
// It signs the request if key is not nil.
func transferZone(t testing.TB, addr netip.AddrPort, serial uint32, incremental bool, key *TSIGKey) ([]dns.RR, error) {
	t.Helper()
	m := new(dns.Msg).SetAxfr("example.test.")
	if incremental {
		m = new(dns.Msg).SetIxfr("example.test.", serial, "ns1.example.test.", "hostmaster.example.test.")
	}
	tr := &dns.Transfer{DialTimeout: testTimeout, ReadTimeout: testTimeout, WriteTimeout: testTimeout}
	if key != nil {
		tr.TsigSecret = map[string]string{fqdn(key.Name): key.Secret}
		m.SetTsig(fqdn(key.Name), dns.HmacSHA256, 300, time.Now().Unix())
	}
	ch, err := tr.In(m, addr.String())
	if err != nil {
		return nil, err
	}
	var rrs []dns.RR
	for envelope := range ch {
		if envelope.Error != nil {
			return nil, envelope.Error
		}
		rrs = append(rrs, envelope.RR...)
	}
	return rrs, nil
}

func sortedTexts(rrs []dns.RR) []string {
	var out []string
	for _, rr := range rrs {
		out = append(out, rr.String())
	}
	slices.Sort(out)
	return out
}

// applyTransfer applies a transfer to zone, which is a set of records as text, as a secondary does.
func applyTransfer(t testing.TB, zone map[string]bool, rrs []dns.RR) {
	t.Helper()
	if len(rrs) == 1 {
		return // The zone is up to date.
	}
	last := rrs[0].(*dns.SOA).Serial
	if _, ok := rrs[1].(*dns.SOA); !ok { // This is a full transfer.
		clear(zone)
		for _, rr := range rrs[1:] {
			zone[rr.String()] = true
		}
		return
	}
	removing := false
	for i, rr := range rrs[1:] {
		soa, is := rr.(*dns.SOA)
		if is && soa.Serial == last && i == len(rrs)-2 {
			break
		}
		if is {
			removing = !removing
		}
		text := rr.String()
		if removing {
			if !is && !zone[text] {
				t.Fatalf("to be removed, but not there: %s", text)
			}
			delete(zone, text)
		} else {
			zone[text] = true
		}
	}
}

// A secondary that follows random changes by IXFR has the zone that AXFR gives.
func TestIncrementalTransferEqualsTheZone(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	source := sourceOf(randomView(t, 1, rnd))
	addr := startServer(t, Config{Source: source, Transfer: allowAllTransfers})[0]
	zone := map[string]bool{}
	whole := must.Get(transferZone(t, addr, 0, false, nil))(t)
	applyTransfer(t, zone, whole)
	serial, incremental := uint32(1), 0
	for index := uint64(2); index < 120; index++ {
		source.Set(randomView(t, index, rnd))
		if rnd.IntN(4) == 0 {
			continue // The secondary misses some changes.
		}
		eventually(t, "the change is published", func() bool {
			rrs, err := transferZone(t, addr, uint32(index), true, nil)
			return err == nil && len(rrs) == 1 && rrs[0].(*dns.SOA).Serial == uint32(index)
		})
		rrs := must.Get(transferZone(t, addr, serial, true, nil))(t)
		if _, ok := rrs[1].(*dns.SOA); ok {
			incremental++
		}
		applyTransfer(t, zone, rrs)
		serial = uint32(index)
		whole := must.Get(transferZone(t, addr, 0, false, nil))(t)
		want := sortedTexts(whole[1:])
		got := slices.Sorted(maps.Keys(zone))
		if !slices.Equal(got, want) {
			t.Fatalf("index %d: after IXFR\n%s\nAXFR\n%s", index, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	if incremental < 50 {
		t.Errorf("only %d transfers were incremental", incremental)
	}
}

func TestTransferAccess(t *testing.T) {
	local := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	far := []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	wrong := TSIGKey{Name: transferKey.Name, Secret: "d3Jvbmd3cm9uZ3dyb25nd3JvbmchIQ=="}
	other := TSIGKey{Name: "other.example.test", Secret: transferSecret}
	for name, tt := range map[string]struct {
		transfer TransferConfig
		key      *TSIGKey
		age      time.Duration
		ok       bool
	}{
		"no client by default": {},
		"a network":            {transfer: TransferConfig{Allow: local}, ok: true},
		"another network":      {transfer: TransferConfig{Allow: far}},
		"a key": {
			transfer: TransferConfig{Keys: []TSIGKey{transferKey}},
			key:      &transferKey,
			ok:       true,
		},
		"no key":             {transfer: TransferConfig{Keys: []TSIGKey{transferKey}}},
		"network but no key": {transfer: TransferConfig{Keys: []TSIGKey{transferKey}, Allow: local}},
		"key from another network": {
			transfer: TransferConfig{Keys: []TSIGKey{transferKey}, Allow: far},
			key:      &transferKey,
		},
		"key and network": {
			transfer: TransferConfig{Keys: []TSIGKey{transferKey}, Allow: local},
			key:      &transferKey,
			ok:       true,
		},
		"the wrong secret":    {transfer: TransferConfig{Keys: []TSIGKey{transferKey}}, key: &wrong},
		"an unknown key":      {transfer: TransferConfig{Keys: []TSIGKey{transferKey}}, key: &other},
		"a node out of touch": {transfer: TransferConfig{Allow: local}, age: 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			source := benchSource(t)
			source.SetQuorumContactAge(tt.age)
			addr := startServer(t, Config{Source: source, Transfer: tt.transfer})[0]
			rrs, err := transferZone(t, addr, 0, false, tt.key)
			if (err == nil) != tt.ok {
				t.Errorf("%d records, error %v", len(rrs), err)
			}
			if tt.ok && (len(rrs) < 20 || rrs[0].String() != rrs[len(rrs)-1].String()) {
				t.Errorf("%d records, first %v, last %v", len(rrs), rrs[0], rrs[len(rrs)-1])
			}
		})
	}
}

// A zone that does not fit one message is sent in many, each of them signed.
func TestLargeTransfer(t *testing.T) {
	zones := benchZones()
	for i := range 3000 {
		zones[0].Records = append(zones[0].Records, RRset{
			Name:   fmt.Sprintf("n%d", i),
			Type:   dns.TypeTXT,
			Values: []string{quoteText(strings.Repeat("x", 100))},
		})
	}
	source := sourceOf(mustBuild(t, zones, benchCluster()))
	addr := startServer(t, Config{Source: source, Transfer: TransferConfig{Keys: []TSIGKey{transferKey}}})[0]
	rrs, err := transferZone(t, addr, 0, false, &transferKey)
	if err != nil || len(rrs) < 3000 {
		t.Fatalf("%d records, %v", len(rrs), err)
	}
}

// Ordinary queries may be signed too, because secondaries sign their SOA queries.
func TestSignedQueries(t *testing.T) {
	addr := startServer(t, Config{Source: benchSource(t), Transfer: TransferConfig{Keys: []TSIGKey{transferKey}}})[0]
	ask := func(network string, key TSIGKey, when int64) (*dns.Msg, error) {
		m := new(dns.Msg).SetQuestion("example.test.", dns.TypeSOA)
		m.SetTsig(fqdn(key.Name), dns.HmacSHA256, 300, when)
		client := &dns.Client{
			Net:        network,
			Timeout:    testTimeout,
			TsigSecret: map[string]string{fqdn(key.Name): key.Secret},
		}
		reply, _, err := client.Exchange(m, addr.String())
		return reply, err
	}
	for _, network := range []string{"udp", "tcp"} {
		reply, err := ask(network, transferKey, time.Now().Unix())
		if err != nil || len(reply.Answer) != 1 || reply.IsTsig() == nil {
			t.Errorf("%s: %v, %v", network, reply, err)
		}
		reply, _ = ask(network, TSIGKey{Name: "other.test", Secret: transferSecret}, time.Now().Unix())
		isNotAuth := reply != nil && reply.Rcode == dns.RcodeNotAuth
		if !isNotAuth || reply.IsTsig() == nil || reply.IsTsig().Error != dns.RcodeBadKey {
			t.Errorf("%s, unknown key: %v", network, reply)
		}
		reply, _ = ask(network, TSIGKey{Name: transferKey.Name, Secret: "d3Jvbmd3cm9uZ3dyb25nd3JvbmchIQ=="},
			time.Now().Unix())
		isRefused := reply != nil && reply.Rcode == dns.RcodeNotAuth
		isUnsignedBadSig := isRefused && reply.IsTsig().Error == dns.RcodeBadSig && reply.IsTsig().MACSize == 0
		// The reply must have the current time, or nsupdate reports a wrong clock.
		if !isUnsignedBadSig || time.Since(time.Unix(int64(reply.IsTsig().TimeSigned), 0)).Abs() > time.Minute {
			t.Errorf("%s, bad signature: %v", network, reply)
		}
		reply, _ = ask(network, transferKey, time.Now().Unix()-1000)
		isNotAuth = reply != nil && reply.Rcode == dns.RcodeNotAuth
		if !isNotAuth || reply.IsTsig().Error != dns.RcodeBadTime || reply.IsTsig().OtherLen != 6 {
			t.Errorf("%s, bad time: %v", network, reply)
		}
	}
}

func TestTransferConfigErrors(t *testing.T) {
	_, err := NewServer(Config{Addrs: []string{"127.0.0.1:0"}, Source: new(StaticSource), Transfer: TransferConfig{
		Keys: []TSIGKey{
			{Name: "short", Secret: "c2VjcmV0"},
			{Name: "md5", Algorithm: "hmac-md5", Secret: transferSecret},
			{Name: "twice", Secret: transferSecret},
			{Name: "TWICE.", Secret: transferSecret},
			{Name: "bad name", Secret: transferSecret},
		},
		Notify: []Secondary{{}, {Addr: netip.MustParseAddrPort("192.0.2.1:53"), Key: "nobody"}},
	}})
	wantErrors(t, err, "short.", "md5.", `"twice." is configured twice`, "bad name",
		"secondary DNS server number 1 in the list has no address", `key "nobody"`)
}

// secondaryOf starts a UDP name server with the given handler and the transfer key, and returns its
// address.
func secondaryOf(t *testing.T, handler dns.HandlerFunc) netip.AddrPort {
	ready, ended := make(chan struct{}), make(chan error, 1)
	s := &dns.Server{
		Addr: "127.0.0.1:0", Net: "udp", TsigSecret: map[string]string{fqdn(transferKey.Name): transferSecret},
		Handler: handler, NotifyStartedFunc: func() { close(ready) },
	}
	go func() { ended <- s.ListenAndServe() }()
	<-ready
	t.Cleanup(func() { _ = s.Shutdown(); <-ended })
	return netip.MustParseAddrPort(s.PacketConn.LocalAddr().String())
}

// wantNotified sends one signed NOTIFY to secondary, and checks the outcome.
func wantNotified(t *testing.T, secondary netip.AddrPort, want string) {
	t.Helper()
	outcome := ""
	n := &notifier{
		to:           Secondary{Addr: secondary},
		key:          TSIGKey{Name: fqdn(transferKey.Name), Algorithm: dns.HmacSHA256, Secret: transferSecret},
		log:          slog.New(slog.DiscardHandler),
		wake:         make(chan struct{}, 1),
		countOutcome: func(o string) { outcome = o },
	}
	n.send = n.exchangeUDP
	if n.sendNotify(t.Context(), &notifyState{zone: mustIndex(t, benchZones()).zones["example.test."]}); outcome !=
		want {
		t.Fatalf("the NOTIFY is %s, want %s", outcome, want)
	}
}

// A secondary is notified of a change, is notified again if it does not answer, and ends up with
// the newest serial.
func TestNotify(t *testing.T) {
	var serial, asked atomic.Uint32
	secondary := secondaryOf(t, func(w dns.ResponseWriter, m *dns.Msg) {
		if m.Opcode == dns.OpcodeQuery { // The notifier polls the secondary's serial.
			reply := new(dns.Msg).SetReply(m)
			reply.Answer = []dns.RR{
				&dns.SOA{
					Hdr:    dns.RR_Header{Name: m.Question[0].Name, Rrtype: dns.TypeSOA, Class: dns.ClassINET},
					Serial: serial.Load(),
				},
			}
			_ = w.WriteMsg(reply)
			return
		}
		isNotify := m.Opcode == dns.OpcodeNotify && m.Authoritative && len(m.Answer) == 1
		if !isNotify || w.TsigStatus() != nil {
			t.Errorf("not a signed NOTIFY: %v, %v", m, w.TsigStatus())
		}
		if asked.Add(1) == 1 {
			return // The first NOTIFY is lost.
		}
		serial.Store(m.Answer[0].(*dns.SOA).Serial)
		reply := new(dns.Msg).SetReply(m)
		reply.SetTsig(fqdn(transferKey.Name), dns.HmacSHA256, 300, time.Now().Unix())
		_ = w.WriteMsg(reply)
	})
	source := new(StaticSource)
	rnd := rand.New(rand.NewPCG(5, 6))
	source.Set(randomView(t, 1, rnd))
	startServer(t, Config{Source: source, Transfer: TransferConfig{
		Keys:   []TSIGKey{transferKey},
		Notify: []Secondary{{Addr: secondary, Key: transferKey.Name}},
	}})
	eventually(t, "the secondary knows serial 1", func() bool { return serial.Load() == 1 })
	for index := uint64(2); index <= 20; index++ {
		source.Set(randomView(t, index, rnd))
	}
	eventually(t, "the secondary knows serial 20", func() bool { return serial.Load() == 20 })
}

// The reply to a signed NOTIFY is recognized. Otherwise each NOTIFY would be repeated, and would
// delay the next one.
func TestNotifyIsAcknowledged(t *testing.T) {
	secondary := secondaryOf(t, func(w dns.ResponseWriter, m *dns.Msg) {
		reply := new(dns.Msg).SetReply(m)
		reply.SetTsig(fqdn(transferKey.Name), dns.HmacSHA256, 300, time.Now().Unix())
		_ = w.WriteMsg(reply)
	})
	wantNotified(t, secondary, "acknowledged")
}

// NOTIFY comes from the address that the server listens on. Secondaries accept it only from their
// configured masters, and a host with several addresses might otherwise use another one.
func TestNotifyComesFromTheAddressOfTheServer(t *testing.T) {
	var from atomic.Value
	secondary := secondaryOf(t, func(w dns.ResponseWriter, m *dns.Msg) {
		from.Store(w.RemoteAddr().(*net.UDPAddr).IP.String())
		_ = w.WriteMsg(new(dns.Msg).SetReply(m))
	})
	source := sourceOf(randomView(t, 1, rand.New(rand.NewPCG(5, 6))))
	startServer(t, Config{Addrs: []string{"127.0.0.2:0"}, Source: source, Transfer: TransferConfig{
		Allow:  []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
		Notify: []Secondary{{Addr: secondary}},
	}})
	eventually(t, "the secondary is notified", func() bool { return from.Load() != nil })
	if got := from.Load(); got != "127.0.0.2" {
		t.Errorf("NOTIFY comes from %v, the server is 127.0.0.2", got)
	}
}

// A secondary that rejects the key or the address counts as refusing, not as unanswered.
func TestNotifyIsRefused(t *testing.T) {
	secondary := secondaryOf(t, func(w dns.ResponseWriter, m *dns.Msg) { // This is how Knot replies.
		reply := new(dns.Msg).SetRcode(m, dns.RcodeNotAuth)
		reply.Extra = []dns.RR{&dns.TSIG{
			Hdr:        dns.RR_Header{Name: fqdn(transferKey.Name), Rrtype: dns.TypeTSIG, Class: dns.ClassANY},
			Algorithm:  dns.HmacSHA256,
			TimeSigned: uint64(time.Now().Unix()),
			Fudge:      300,
			OrigId:     m.Id,
			Error:      dns.RcodeBadKey,
		}}
		raw, err := reply.Pack()
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(raw)
	})
	wantNotified(t, secondary, "refused")
}
