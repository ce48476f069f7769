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

// plaintextSealer does not encrypt, because the tests check only the order of events.
type plaintextSealer struct{}

func (plaintextSealer) SealText(_, plain string) (string, error) {
	return entry.SealedPrefix + "0:" + plain, nil
}

func (plaintextSealer) OpenText(_, text string) (string, error) {
	return strings.TrimPrefix(text, entry.SealedPrefix+"0:"), nil
}

// signedZone is a log with frozen clocks and the zone a.test. Its methods act as the leader.
type signedZone struct {
	*memlog.Node
	t         *testing.T
	keys      *KeyManager
	logOutput bytes.Buffer
}

func newZone(t *testing.T) *signedZone {
	z := &signedZone{Node: memlog.New(), t: t}
	z.FreezeClocks(time.Now())
	z.keys = &KeyManager{
		Node:   z,
		Sealer: plaintextSealer{},
		Log:    slog.New(slog.NewTextHandler(&z.logOutput, nil)),
		Parent: parent.Client{Dial: new(net.Dialer).DialContext},
	}
	z.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, configureZone("a.test", ""))
	return z
}

func configureZone(name, records string, parents ...string) entry.Command {
	return witness.Configure{
		Config: witness.Config{
			Zones: []zone.ZoneSpec{
				{
					Name:          name,
					Records:       records,
					ParentServers: parents,
					NS:            []zone.NameServer{{Name: "ns", Address: "127.0.0.1"}},
				},
			},
		},
	}
}

func (z *signedZone) propose(c entry.Command) { z.Must(z.t, c) }

// runDueJobs runs the leader's jobs that are due.
func (z *signedZone) runDueJobs() {
	for _, d := range witness.Jobs() {
		z.Must(z.t, d.DueCommands(z.View())...)
	}
	z.keys.Reseal(z.t.Context(), z.View(), z.propose)
}

// pollParents configures the servers of the parent zone and queries them.
func (z *signedZone) pollParents(parents ...string) {
	z.propose(configureZone("a.test", "", parents...))
	clear(z.keys.lastPolled)
	z.keys.PollParents(z.t.Context(), z.View(), z.propose)
}

// addKey adds a new key to the zone and returns it.
func (z *signedZone) addKey(zsk bool) zone.ZoneKey {
	for { // Two keys may have the same tag, so this retries.
		k := must.Get(z.keys.generateKey("a.test", zsk))(z.t)
		if !slices.ContainsFunc(z.State().ZoneKeys(), func(o zone.ZoneKey) bool { return o.ID == k.ID }) {
			z.propose(zone.AddZoneKey{Key: k, By: "anna"})
			return k
		}
	}
}

// addReadyKey adds a key-signing key and advances the clock until the parent zone may name it.
func (z *signedZone) addReadyKey() zone.ZoneKey {
	k := z.addKey(false)
	z.Advance(3 * time.Hour)
	z.runDueJobs()
	return k
}

// zoneSignatures is what resolvers see of a signed zone at one time: the tags of the published
// keys, of the keys that sign the DNSKEY set, and of the keys that sign other records.
type zoneSignatures struct{ keys, keysBy, recordsBy []uint16 }

// querySignedSet queries a record set at the apex, verifies its signatures, and returns the set and
// the tags of the signing keys.
func querySignedSet(t *testing.T, server string, typ uint16, keys []dns.RR) (set []dns.RR, by []uint16) {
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

// querySignatures returns which keys a server publishes and signs with.
func querySignatures(t *testing.T, server string) zoneSignatures {
	t.Helper()
	keys, by := querySignedSet(t, server, dns.TypeDNSKEY, nil)
	out := zoneSignatures{keysBy: by}
	for _, rr := range keys {
		out.keys = append(out.keys, rr.(*dns.DNSKEY).KeyTag())
	}
	_, out.recordsBy = querySignedSet(t, server, dns.TypeSOA, keys)
	return out
}

// A resolver can validate any mix of cached and current data while a zone gets a second key and
// while either key is replaced. The resolver caches keys for an hour, DS records for a day and
// other records for a week.
func TestTwoKeysRollOver(t *testing.T) {
	z := newZone(t)
	add := func(zsk bool) uint16 { return uint16(must.Get(strconv.Atoi(z.addKey(zsk).ID))(t)) }
	var ksk, parent uint16
	confirmDS := func() {
		t.Helper()
		z.propose(zone.AdvanceZoneKey{
			Zone:  "a.test.",
			ID:    strconv.Itoa(int(ksk)),
			Stage: zone.KeyActive,
			DSTTL: 24 * time.Hour,
			By:    "anna",
		})
		parent = ksk
	}
	actionsByHour := map[int]func(){
		0: func() { ksk = add(false) }, 3: confirmDS,
		// The first key signs everything until hour 26.
		24: func() { add(true) }, 27: func() { ksk = add(false) }, 30: confirmDS,
		250: func() { add(true) }, 430: func() { add(true); ksk = add(false) }, 433: confirmDS,
		620: func() { ksk = add(false) }, 623: confirmDS,
	}
	var history []zoneSignatures
	var parents []uint16
	var now zoneSignatures
	var index uint64
	for hour := range 700 {
		if act := actionsByHour[hour]; act != nil {
			act()
		}
		z.runDueJobs()
		if s := z.State(); s.DNSIndex != index {
			index, now = s.DNSIndex, querySignatures(t, startServer(t, s))
		}
		history, parents = append(history, now), append(parents, parent)
		for k := max(3, hour-1); k <= hour; k++ {
			for d := max(3, hour-24); d <= hour; d++ {
				if !slices.Contains(history[k].keysBy, parents[d]) {
					t.Fatalf("hour %d: the keys of hour %d are signed by %v, the DS record of hour %d names %d",
						hour, k, history[k].keysBy, d, parents[d])
				}
			}
			for d := max(0, hour-7*24+1); d <= hour; d++ {
				if !slices.ContainsFunc(history[d].recordsBy, func(tag uint16) bool {
					return slices.Contains(history[k].keys, tag)
				}) {
					t.Fatalf("hour %d: records of hour %d are signed by %v, the keys of hour %d are %v",
						hour, d, history[d].recordsBy, k, history[k].keys)
				}
			}
		}
		z.Advance(time.Hour)
	}
	hasExpectedCounts := len(now.keys) == 2 && len(now.keysBy) == 1 && len(now.recordsBy) == 1
	if !hasExpectedCounts || now.keysBy[0] == now.recordsBy[0] {
		t.Errorf("at the end: %+v", now)
	}
}

// startServer returns the address of a DNS server that answers from one state until the test ends.
func startServer(t *testing.T, s *witness.State) string {
	t.Helper()
	view := must.Get((&view.Builder{SigningKeys: (&KeyManager{Sealer: plaintextSealer{}}).SigningKeys}).View(s))(t)
	source := new(dnsfailover.StaticSource)
	source.Set(view)
	server := must.Get(dnsfailover.NewServer(dnsfailover.Config{Addrs: []string{"127.0.0.1:0"}, Source: source}))(t)
	memlog.Go(t, server.Run)
	<-server.Ready()
	return server.Addrs()[0].String()
}

// The command for a new key carries the longest TTL of the zone, or 0 if the zone is not served.
func TestKeyOfAZoneWithLongTTLs(t *testing.T) {
	z := newZone(t)
	z.propose(configureZone("a.test", "www 86400 A 192.0.2.1\n"))
	for name, want := range map[string]time.Duration{"A.test": 24 * time.Hour, "b.test": 0} {
		if cmd, err := z.keys.NewKeyCommand(name, false); err != nil || cmd.MaxCacheTTL != want {
			t.Errorf("%s: kept for %s, %v", name, cmd.MaxCacheTTL, err)
		}
	}
	if _, err := z.keys.NewKeyCommand(strings.Repeat("a", 64), false); entry.ErrorCode(err) != entry.CodeInvalid {
		t.Errorf("a label that is too long: %v", err)
	}
}
