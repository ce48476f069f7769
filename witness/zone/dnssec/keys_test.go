package dnssec

import (
	"bytes"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

// clearSeal seals nothing: what is tested is the order of events.
type clearSeal struct{}

func (clearSeal) SealText(_, plain string) (string, error) {
	return entry.SealedPrefix + "0:" + plain, nil
}

func (clearSeal) OpenText(_, text string) (string, error) {
	return strings.TrimPrefix(text, entry.SealedPrefix+"0:"), nil
}

// signedZone is the zone a.test on a log whose clocks stand still, and what a leader does for its keys.
type signedZone struct {
	*memlog.Node
	t    *testing.T
	keys *KeyManager
	told bytes.Buffer // the journal
}

func newZone(t *testing.T) *signedZone {
	z := &signedZone{Node: memlog.New(), t: t}
	z.FreezeClocks(time.Now())
	z.keys = &KeyManager{Node: z, Sealer: clearSeal{}, Log: slog.New(slog.NewTextHandler(&z.told, nil)), Parent: parent.Client{Dial: new(net.Dialer).DialContext}}
	z.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, declare("a.test", ""))
	return z
}

func declare(name, records string, parents ...string) entry.Command {
	return witness.Configure{Config: witness.Config{Zones: []zone.ZoneSpec{{Name: name, Records: records, ParentServers: parents, NS: []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}}}}}}
}

func (z *signedZone) propose(c entry.Command) { z.Must(z.t, c) }

// look does what is due by now.
func (z *signedZone) look() {
	for _, d := range witness.Jobs() {
		z.Must(z.t, d.DueCommands(z.View())...)
	}
	z.keys.Reseal(z.t.Context(), z.View(), z.propose)
}

// ask declares the servers of the parent zone, and asks them.
func (z *signedZone) ask(parents ...string) {
	z.propose(declare("a.test", "", parents...))
	clear(z.keys.asked)
	z.keys.PollParents(z.t.Context(), z.View(), z.propose)
}

// add gives the zone a new key.
func (z *signedZone) add(zsk bool) zone.ZoneKey {
	for { // two keys may have the same tag
		k := must.Get(z.keys.create("a.test", zsk))(z.t)
		if !slices.ContainsFunc(z.State().ZoneKeys(), func(o zone.ZoneKey) bool { return o.ID == k.ID }) {
			z.propose(zone.AddZoneKey{Key: k, By: "anna"})
			return k
		}
	}
}

// ready adds a key and waits until the parent zone may name it.
func (z *signedZone) ready() zone.ZoneKey {
	k := z.add(false)
	z.Advance(3 * time.Hour)
	z.look()
	return k
}

// shown is what resolvers can learn of a signed zone at one time, as key tags.
type shown struct{ keys, keysBy, recordsBy []uint16 }

// signedSet returns a set and the keys that have signed it, each signature verified.
func signedSet(t *testing.T, server string, typ uint16, keys []dns.RR) (set []dns.RR, by []uint16) {
	t.Helper()
	m := new(dns.Msg).SetQuestion("a.test.", typ)
	m.SetEdns0(1232, true)
	reply, _, err := (&dns.Client{Net: "tcp", Timeout: time.Minute}).Exchange(m, server)
	must.NoError(t, err)
	var sigs []*dns.RRSIG
	for _, rr := range reply.Answer {
		if sig, ok := rr.(*dns.RRSIG); ok {
			sigs = append(sigs, sig)
		} else {
			set = append(set, rr)
		}
	}
	if typ == dns.TypeDNSKEY {
		keys = set
	}
	for _, sig := range sigs {
		at := slices.IndexFunc(keys, func(k dns.RR) bool { return k.(*dns.DNSKEY).KeyTag() == sig.KeyTag })
		if at < 0 {
			t.Fatalf("%s is signed by key %d, which is not there", dns.TypeToString[typ], sig.KeyTag)
		}
		if err := sig.Verify(keys[at].(*dns.DNSKEY), set); err != nil {
			t.Fatalf("%s: %v", dns.TypeToString[typ], err)
		}
		by = append(by, sig.KeyTag)
	}
	return set, by
}

func keysShown(t *testing.T, server string) shown {
	t.Helper()
	keys, by := signedSet(t, server, dns.TypeDNSKEY, nil)
	out := shown{keysBy: by}
	for _, rr := range keys {
		out.keys = append(out.keys, rr.(*dns.DNSKEY).KeyTag())
	}
	_, out.recordsBy = signedSet(t, server, dns.TypeSOA, keys)
	return out
}

// Whatever a resolver kept, for an hour of the keys, a day of the DS record and a week of all
// else, it can validate with what else it kept or is told now: while a zone gets a second key,
// and while either is replaced.
func TestTwoKeysRollOver(t *testing.T) {
	z := newZone(t)
	add := func(zsk bool) uint16 { return uint16(must.Get(strconv.Atoi(z.add(zsk).ID))(t)) }
	var ksk, parent uint16
	seen := func() {
		t.Helper()
		z.propose(zone.AdvanceZoneKey{Zone: "a.test.", ID: strconv.Itoa(int(ksk)), Stage: zone.KeyActive, DSTTL: 24 * time.Hour, By: "anna"})
		parent = ksk
	}
	orders := map[int]func(){
		0: func() { ksk = add(false) }, 3: seen,
		24: func() { add(true) }, 27: func() { ksk = add(false) }, 30: seen, // the first key has signed everything until hour 26
		250: func() { add(true) }, 430: func() { add(true); ksk = add(false) }, 433: seen,
		620: func() { ksk = add(false) }, 623: seen,
	}
	var history []shown
	var parents []uint16
	var now shown
	var index uint64
	for hour := range 700 {
		if act := orders[hour]; act != nil {
			act()
		}
		z.look()
		if s := z.State(); s.DNSIndex != index {
			index, now = s.DNSIndex, keysShown(t, serve(t, s))
		}
		history, parents = append(history, now), append(parents, parent)
		for k := max(3, hour-1); k <= hour; k++ {
			for d := max(3, hour-24); d <= hour; d++ {
				if !slices.Contains(history[k].keysBy, parents[d]) {
					t.Fatalf("hour %d: the keys of hour %d are signed by %v, the DS record of hour %d names %d", hour, k, history[k].keysBy, d, parents[d])
				}
			}
			for d := max(0, hour-7*24+1); d <= hour; d++ {
				if !slices.ContainsFunc(history[d].recordsBy, func(tag uint16) bool { return slices.Contains(history[k].keys, tag) }) {
					t.Fatalf("hour %d: records of hour %d are signed by %v, the keys of hour %d are %v", hour, d, history[d].recordsBy, k, history[k].keys)
				}
			}
		}
		z.Advance(time.Hour)
	}
	if len(now.keys) != 2 || len(now.keysBy) != 1 || len(now.recordsBy) != 1 || now.keysBy[0] == now.recordsBy[0] {
		t.Errorf("at the end: %+v", now)
	}
}

// serve returns the address of a server that answers from one state until the test ends.
func serve(t *testing.T, s *witness.State) string {
	t.Helper()
	view := must.Get((&view.Builder{SigningKeys: (&KeyManager{Sealer: clearSeal{}}).SigningKeys}).View(s))(t)
	source := new(dnsfailover.StaticSource)
	source.Set(view)
	server := must.Get(dnsfailover.NewServer(dnsfailover.Config{Addrs: []string{"127.0.0.1:0"}, Source: source}))(t)
	memlog.Go(t, server.Run)
	<-server.Ready()
	return server.Addrs()[0].String()
}

// A zone that was not signed says how long its answers may be kept, and one that is not served says nothing.
func TestKeyOfAZoneWithLongTTLs(t *testing.T) {
	z := newZone(t)
	z.propose(declare("a.test", "www 86400 A 192.0.2.1\n"))
	for name, want := range map[string]time.Duration{"A.test": 24 * time.Hour, "b.test": 0} {
		if order, err := z.keys.NewKeyCommand(name, false); err != nil || order.MaxCacheTTL != want {
			t.Errorf("%s: kept for %s, %v", name, order.MaxCacheTTL, err)
		}
	}
	if _, err := z.keys.NewKeyCommand(strings.Repeat("a", 64), false); entry.ErrorCode(err) != entry.CodeInvalid {
		t.Errorf("a label that is too long: %v", err)
	}
}
