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
	for _, c := range slices.Concat(staticCases, redirectCases, managedCases) {
		t.Run(c.name, func(t *testing.T) { c.run(t, ix) })
	}
}

// Resolution ends for a CNAME loop and for a DNAME that points to itself. The DNAME appears only
// once in the answer.
func TestResolveLoopsEnd(t *testing.T) {
	ix := mustIndex(t, benchZones())
	for name, want := range map[string]int{"loop1.example.test.": maxChain, "x.circle.example.test.": 1 + maxChain} {
		if a := resolve(ix, 0, newQuestion(name, dns.TypeA), false); a.rcode != dns.RcodeSuccess ||
			len(a.answer) != want {
			t.Errorf("%s: rcode %d with %d records, want 0 with %d", name, a.rcode, len(a.answer), want)
		}
	}
}

// A referral whose glue does not fit is marked as truncated, because the resolver cannot continue
// without the glue.
func TestReferralIsTruncatedIfGlueDoesNotFit(t *testing.T) {
	zones := benchZones()
	delegation := RRset{Name: "many", Type: dns.TypeNS}
	for i := range 12 {
		host := fmt.Sprintf("ns%d.%s.many", i, strings.Repeat("x", 12))
		delegation.Values = append(delegation.Values, host)
		zones[0].Records = append(zones[0].Records,
			RRset{Name: host, Type: dns.TypeA, Values: []string{fmt.Sprintf("192.0.2.%d", i)}},
			RRset{Name: host, Type: dns.TypeAAAA, Values: []string{fmt.Sprintf("2001:db8::%d", i)}})
	}
	zones[0].Records = append(zones[0].Records, delegation)
	ix := mustIndex(t, zones)
	query := mustPack(t, new(dns.Msg).SetQuestion("www.many.example.test.", dns.TypeA))
	for via, cut := range map[transport]bool{transportUDP: true, transportTCP: false} {
		out, _ := responder{}.respond(ix, 0, query, via)
		m := new(dns.Msg)
		if err := m.Unpack(out); err != nil {
			t.Errorf("%s: the reply cannot be parsed: %v", via, err)
		} else if m.Truncated != cut || len(m.Ns) != 12 || cut == (len(m.Extra) > 0) {
			t.Errorf("%s: want 12 NS records and truncation %t:\n%s", via, cut, m)
		}
	}
}

func TestResolveBeforeTheFirstView(t *testing.T) {
	testCase{question: "example.test. SOA", rcode: dns.RcodeServerFailure, noAA: true, ede: 14}.run(t, nil)
}

// No query, in either letter case, modifies the records that all answers share.
func TestQueriesDoNotModifySharedRecords(t *testing.T) {
	ix := mustIndex(t, benchZones(), benchCluster())
	before := allRecords(ix)
	for _, c := range slices.Concat(staticCases, redirectCases, managedCases) {
		for _, c.question = range []string{c.question, strings.ToUpper(c.question)} {
			out, _ := responder{}.respond(ix, c.age, mustPack(t, c.buildQuery(t)), transportTCP)
			mustUnpack(t, out)
		}
	}
	if after := allRecords(ix); !slices.Equal(before, after) {
		t.Errorf("records changed:\n%v\n%v", before, after)
	}
}

// allRecords returns the index's records, including fallbacks and negative SOA records, as sorted
// text.
func allRecords(ix *index) []string {
	var out []string
	for _, z := range ix.zones {
		out = append(out, z.negSOA.String())
		for _, n := range z.nodesByName() {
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

// policyCase is a state of one cluster, with the answers that are expected for it.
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
	primaryName   = "primary.pg.example.test. "
	primarySRV    = "_postgresql._tcp.primary.pg.example.test. "
	goodRecord    = "primary.pg.example.test. 5 A 10.0.0.1"
	fixedRecord   = "primary.pg.example.test. 5 A 10.9.9.9"
	noPrimaryText = `primary.pg.example.test. 5 TXT "epoch=7 primary="`
)

func wantServFail(q string, ede int) testCase {
	return testCase{question: q, rcode: dns.RcodeServerFailure, noAA: true, ede: ede}
}

func wantAnswer(q, record string, ede int) testCase {
	return testCase{question: q, answer: []string{record}, ede: ede}
}

func wantNoData(q string, ede int) testCase {
	return testCase{question: q, ns: []string{soa7}, ede: ede}
}

// wantVacantRole returns the expected reply to an address query for a role without a member: a
// CNAME with a TTL, and no address.
func wantVacantRole() testCase {
	return testCase{
		question: primaryName + "A",
		answer:   []string{"primary.pg.example.test. 5 CNAME none.primary.pg.example.test."},
		ns:       []string{soa7},
	}
}

func TestPoliciesWhenEmpty(t *testing.T) {
	pg1 := new(newTarget("pg1", "10.0.0.1"))
	fenced := &Target{Name: "pg1", Addrs: pg1.Addrs, Fenced: true}
	fail, lastGood := RolePolicy{WhenEmpty: PolicyServFail}, RolePolicy{WhenEmpty: PolicyLastGood}
	fixed := RolePolicy{WhenEmpty: PolicyFixed, Fallback: parseAddrs("10.9.9.9")}
	good, noPrimary := wantAnswer(primaryName+"A", goodRecord, 0), wantAnswer(primaryName+"TXT", noPrimaryText, 0)
	fixedSRV := testCase{
		question: primarySRV + "SRV",
		answer:   []string{primarySRV + "5 SRV 0 1 5432 primary.pg.example.test."},
		extra:    []string{fixedRecord},
	}
	for _, tt := range []policyCase{
		{name: "empty: default", want: []testCase{wantVacantRole(), wantNoData(primarySRV+"SRV", 0)}},
		{name: "empty: nodata", policy: RolePolicy{WhenEmpty: PolicyNoData}, want: []testCase{wantVacantRole()}},
		{
			name:   "empty: servfail",
			policy: fail,
			want: []testCase{
				wantServFail(primaryName+"A", 0), wantServFail(primaryName+"AAAA", 0),
				wantServFail(primarySRV+"SRV", 0), noPrimary,
			},
		},
		{
			name:    "servfail needs a missing target, not a missing family",
			primary: pg1,
			policy:  fail,
			want:    []testCase{wantNoData(primaryName+"AAAA", 0)},
		},
		{name: "empty: last good", last: pg1, policy: lastGood, want: []testCase{good, noPrimary}},
		{name: "empty: last good, nothing known", policy: lastGood, want: []testCase{wantVacantRole()}},
		{
			name:   "empty: last good is fenced",
			last:   fenced,
			policy: lastGood,
			want:   []testCase{wantVacantRole(), wantNoData("pg1.pg.example.test. A", 0)},
		},
		{
			name:   "empty: fixed",
			policy: fixed,
			want: []testCase{
				wantAnswer(primaryName+"A", fixedRecord, 0),
				wantNoData(primaryName+"AAAA", 0),
				fixedSRV,
			},
		},
		{name: "fixed is not added to a target", primary: pg1, policy: fixed, want: []testCase{good}},
	} {
		t.Run(tt.name, tt.run)
	}
}

func TestPoliciesWhenStale(t *testing.T) {
	const stale = 11 * time.Second
	fixed := RolePolicy{WhenStale: PolicyFixed, Fallback: parseAddrs("10.9.9.9")}
	noted := []testCase{wantAnswer(primaryName+"A", goodRecord, 3)}
	for _, tt := range []policyCase{
		{name: "stale: default", age: stale, want: []testCase{wantServFail(primaryName+"A", 22)}},
		{
			name:   "stale: nodata",
			age:    stale,
			policy: RolePolicy{WhenStale: PolicyNoData},
			want:   []testCase{wantNoData(primaryName+"A", 22), wantNoData(primarySRV+"SRV", 22)},
		},
		{name: "stale: last good", age: stale, policy: RolePolicy{WhenStale: PolicyLastGood}, want: noted},
		{
			name:   "stale: fixed",
			age:    stale,
			policy: fixed,
			want: []testCase{
				wantAnswer(primaryName+"A", fixedRecord, 22),
				wantNoData(primaryName+"AAAA", 22),
				wantNoData(primaryName+"TXT", 22),
			},
		},
		{name: "max stale is the record's", age: stale, policy: RolePolicy{MaxStale: time.Minute}, want: noted},
		{name: "exactly max stale is not stale", age: DefaultMaxStale, want: noted},
	} {
		tt.primary = new(newTarget("pg1", "10.0.0.1"))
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

// PolicyDrop drops only UDP queries for managed names, and only without quorum contact. Over TCP,
// the answer is SERVFAIL.
func TestDropWhenStale(t *testing.T) {
	c := benchCluster()
	c.PrimaryPolicy.WhenStale = PolicyDrop
	ix := mustIndex(t, benchZones(), c)
	for _, tt := range []struct {
		name string
		age  time.Duration
		via  transport
		want queryResult
	}{
		{"primary.pg.example.test.", 0, transportUDP, queryResult{qtype: "A"}},
		{"primary.pg.example.test.", time.Hour, transportUDP, queryResult{dropped: "no-quorum"}},
		{"primary.pg.example.test.", time.Hour, transportTCP, queryResult{qtype: "A", rcode: dns.RcodeServerFailure}},
		{"example.test.", time.Hour, transportUDP, queryResult{qtype: "A"}},
	} {
		reply, got := responder{}.respond(ix, tt.age, queryFor(t, tt.name, dns.TypeA, 0), tt.via)
		if got != tt.want || (reply == nil) != (got.dropped != "") {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}
