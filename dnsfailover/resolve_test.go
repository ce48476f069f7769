package dnsfailover

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func TestResolve(t *testing.T) {
	ix := mustIndex(t, benchZones(), benchCluster())
	for _, c := range slices.Concat(staticCases, exitCases, managedCases) {
		t.Run(c.name, func(t *testing.T) { c.run(t, ix) })
	}
}

// A loop of aliases ends. So does a DNAME that leads to itself, and it is named once.
func TestResolveLoopsEnd(t *testing.T) {
	ix := mustIndex(t, benchZones())
	for name, want := range map[string]int{"loop1.example.test.": maxChain, "x.circle.example.test.": 1 + maxChain} {
		if a := resolve(ix, 0, in(name, dns.TypeA), false); a.rcode != dns.RcodeSuccess || len(a.answer) != want {
			t.Errorf("%s: rcode %d with %d records, want 0 with %d", name, a.rcode, len(a.answer), want)
		}
	}
}

// Glue that does not fit makes a referral truncated: without it the resolver is stuck.
func TestReferralWithoutRoomForGlueIsTruncated(t *testing.T) {
	zones := benchZones()
	delegation := RRset{Name: "many", Type: dns.TypeNS}
	for i := range 12 {
		host := fmt.Sprintf("ns%d.%s.many", i, strings.Repeat("x", 12))
		delegation.Values = append(delegation.Values, host)
		zones[0].Records = append(zones[0].Records, RRset{Name: host, Type: dns.TypeA, Values: []string{fmt.Sprintf("192.0.2.%d", i)}},
			RRset{Name: host, Type: dns.TypeAAAA, Values: []string{fmt.Sprintf("2001:db8::%d", i)}})
	}
	zones[0].Records = append(zones[0].Records, delegation)
	ix := mustIndex(t, zones)
	query := pack(t, new(dns.Msg).SetQuestion("www.many.example.test.", dns.TypeA))
	for via, cut := range map[transport]bool{transportUDP: true, transportTCP: false} {
		out, _ := responder{}.respond(ix, 0, query, via)
		m := new(dns.Msg)
		if err := m.Unpack(out); err != nil || m.Truncated != cut || len(m.Ns) != 12 || cut == (len(m.Extra) > 0) {
			t.Errorf("%s: %v\n%s", via, err, m)
		}
	}
}

func TestResolveBeforeTheFirstView(t *testing.T) {
	testCase{question: "example.test. SOA", rcode: dns.RcodeServerFailure, noAA: true, ede: 14}.run(t, nil)
}

// TestAnswersShareNothing asks everything, with the case changed too: no answer
// may leave its mark on the records that all answers share.
func TestAnswersShareNothing(t *testing.T) {
	ix := mustIndex(t, benchZones(), benchCluster())
	before := allRecords(ix)
	for _, c := range slices.Concat(staticCases, exitCases, managedCases) {
		for _, c.question = range []string{c.question, strings.ToUpper(c.question)} {
			out, _ := responder{}.respond(ix, c.age, pack(t, c.query(t)), transportTCP)
			unpack(t, out)
		}
	}
	if after := allRecords(ix); !slices.Equal(before, after) {
		t.Errorf("records changed:\n%v\n%v", before, after)
	}
}

func allRecords(ix *index) []string {
	var out []string
	for _, z := range ix.zones {
		out = append(out, z.negSOA.String())
		for _, n := range z.names() {
			for _, s := range n.sets {
				for _, rr := range slices.Concat(s.rrs, s.fallback) {
					out = append(out, rr.String())
				}
			}
		}
	}
	slices.Sort(out)
	return out
}

// policyCase is a state of one cluster and what is answered about it.
type policyCase struct {
	name    string
	primary *Target
	last    *Target
	policy  RolePolicy
	age     time.Duration
	want    []testCase
}

func (p policyCase) run(t *testing.T) {
	cluster := ClusterView{
		Name: "pg", Zone: "example.test.", Epoch: 7, TTL: 5,
		Primary: p.primary, LastPrimary: p.last, PrimaryPolicy: p.policy,
	}
	ix := mustIndex(t, benchZones(), cluster)
	for _, c := range p.want {
		c.age = p.age
		c.run(t, ix)
	}
}

const (
	primaryName  = "primary.pg.example.test. "
	primarySRV   = "_postgresql._tcp.primary.pg.example.test. "
	goodRecord   = "primary.pg.example.test. 5 A 10.0.0.1"
	fixedRecord  = "primary.pg.example.test. 5 A 10.9.9.9"
	noHolderText = `primary.pg.example.test. 5 TXT "epoch=7 primary="`
)

func servfail(q string, ede int) testCase {
	return testCase{question: q, rcode: dns.RcodeServerFailure, noAA: true, ede: ede}
}

func answered(q, record string, ede int) testCase {
	return testCase{question: q, answer: []string{record}, ede: ede}
}

func nodata(q string, ede int) testCase {
	return testCase{question: q, ns: []string{soa7}, ede: ede}
}

// nobody is what an address query for a role without a member gets: an alias with a TTL, and then nothing.
func nobody() testCase {
	return testCase{question: primaryName + "A", answer: []string{"primary.pg.example.test. 5 CNAME none.primary.pg.example.test."}, ns: []string{soa7}}
}

func TestPoliciesWhenEmpty(t *testing.T) {
	pg1 := new(target("pg1", "10.0.0.1"))
	fenced := &Target{Name: "pg1", Addrs: pg1.Addrs, Fenced: true}
	fail, lastGood := RolePolicy{WhenEmpty: PolicyServFail}, RolePolicy{WhenEmpty: PolicyLastGood}
	fixed := RolePolicy{WhenEmpty: PolicyFixed, Fallback: addrs("10.9.9.9")}
	good, noHolder := answered(primaryName+"A", goodRecord, 0), answered(primaryName+"TXT", noHolderText, 0)
	fixedSRV := testCase{question: primarySRV + "SRV", answer: []string{primarySRV + "5 SRV 0 1 5432 primary.pg.example.test."}, extra: []string{fixedRecord}}
	for _, tt := range []policyCase{
		{name: "empty: default", want: []testCase{nobody(), nodata(primarySRV+"SRV", 0)}},
		{name: "empty: nodata", policy: RolePolicy{WhenEmpty: PolicyNoData}, want: []testCase{nobody()}},
		{name: "empty: servfail", policy: fail, want: []testCase{servfail(primaryName+"A", 0), servfail(primaryName+"AAAA", 0), servfail(primarySRV+"SRV", 0), noHolder}},
		{name: "servfail needs a missing target, not a missing family", primary: pg1, policy: fail, want: []testCase{nodata(primaryName+"AAAA", 0)}},
		{name: "empty: last good", last: pg1, policy: lastGood, want: []testCase{good, noHolder}},
		{name: "empty: last good, nothing known", policy: lastGood, want: []testCase{nobody()}},
		{name: "empty: last good is fenced", last: fenced, policy: lastGood, want: []testCase{nobody(), nodata("pg1.pg.example.test. A", 0)}},
		{name: "empty: fixed", policy: fixed, want: []testCase{answered(primaryName+"A", fixedRecord, 0), nodata(primaryName+"AAAA", 0), fixedSRV}},
		{name: "fixed is not added to a target", primary: pg1, policy: fixed, want: []testCase{good}},
	} {
		t.Run(tt.name, tt.run)
	}
}

func TestPoliciesWhenStale(t *testing.T) {
	const stale = 11 * time.Second
	fixed := RolePolicy{WhenStale: PolicyFixed, Fallback: addrs("10.9.9.9")}
	noted := []testCase{answered(primaryName+"A", goodRecord, 3)}
	for _, tt := range []policyCase{
		{name: "stale: default", age: stale, want: []testCase{servfail(primaryName+"A", 22)}},
		{name: "stale: nodata", age: stale, policy: RolePolicy{WhenStale: PolicyNoData}, want: []testCase{nodata(primaryName+"A", 22), nodata(primarySRV+"SRV", 22)}},
		{name: "stale: last good", age: stale, policy: RolePolicy{WhenStale: PolicyLastGood}, want: noted},
		{name: "stale: fixed", age: stale, policy: fixed, want: []testCase{answered(primaryName+"A", fixedRecord, 22), nodata(primaryName+"AAAA", 22), nodata(primaryName+"TXT", 22)}},
		{name: "max stale is the record's", age: stale, policy: RolePolicy{MaxStale: time.Minute}, want: noted},
		{name: "exactly max stale is not stale", age: DefaultMaxStale, want: noted},
	} {
		tt.primary = new(target("pg1", "10.0.0.1"))
		t.Run(tt.name, tt.run)
	}
}

func TestBrokenSetIsServFail(t *testing.T) {
	view := &View{Index: 1, Zones: []Zone{{Name: "example.test.", Records: []RRset{
		{Name: "bad.example.test.", Type: dns.TypeA, Values: []string{"192.0.2.1", "nonsense"}},
		{Name: "good.example.test.", Type: dns.TypeA, TTL: 9, Values: []string{"192.0.2.1"}},
	}}}}
	ix, err := compile(view, nil)
	if err == nil {
		t.Fatal("no fault reported")
	}
	testCase{question: "bad.example.test. A", rcode: dns.RcodeServerFailure, noAA: true, ede: 24}.run(t, ix)
	testCase{question: "good.example.test. A", answer: []string{"good.example.test. 9 A 192.0.2.1"}}.run(t, ix)
}

// Silence is for datagrams about managed names, and only without a quorum; TCP tells why.
func TestSilentWhenStale(t *testing.T) {
	c := benchCluster()
	c.PrimaryPolicy.WhenStale = PolicyDrop
	ix := mustIndex(t, benchZones(), c)
	for _, tt := range []struct {
		name string
		age  time.Duration
		via  transport
		want result
	}{
		{"primary.pg.example.test.", 0, transportUDP, result{qtype: "A"}},
		{"primary.pg.example.test.", time.Hour, transportUDP, result{dropped: "no-quorum"}},
		{"primary.pg.example.test.", time.Hour, transportTCP, result{qtype: "A", rcode: dns.RcodeServerFailure}},
		{"example.test.", time.Hour, transportUDP, result{qtype: "A"}},
	} {
		if reply, got := (responder{}).respond(ix, tt.age, queryFor(t, tt.name, dns.TypeA, 0), tt.via); got != tt.want || (reply == nil) != (got.dropped != "") {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}
