package dnsfailover

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// fixture holds the inputs of a view, and a server that has followed all their changes.
type fixture struct {
	index       uint64
	zones       []ZoneSpec
	clusters    []ClusterView
	pools       []PoolView
	extraFenced []netip.Addr
	builder     *ViewBuilder
	server      *Server
}

func newFixture(t *testing.T, zones []ZoneSpec, clusters []ClusterView) *fixture {
	s := newServer(t, Config{
		Source:   new(StaticSource),
		Transfer: TransferConfig{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
	})
	return &fixture{zones: zones, clusters: clusters, builder: NewViewBuilder(zones, clusters), server: s}
}

// publishView builds the next view incrementally and publishes it. It returns the served index and
// the errors of the build.
func (w *fixture) publishView() (*publishedIndex, error) {
	w.index++
	view, err := w.builder.View(w.index, w.zones, w.pools, w.extraFenced)
	w.server.publishView(view)
	return w.server.current.Load(), err
}

// compileFromScratch compiles the fixture without any incremental optimization, as a reference. The
// sets of clusters become ordinary records of their zone, and every fenced address is withheld from
// all of them.
func (w *fixture) compileFromScratch(t *testing.T) (*index, error) {
	e := NewViewBuilder(w.zones, w.clusters)
	view, err := e.View(w.index, w.zones, w.pools, w.extraFenced)
	for _, c := range e.clusters {
		c.banned, c.withheld = e.banned, e.withheld
	}
	for i := range view.Zones {
		z := &view.Zones[i]
		z.Records, z.clusterList = slices.Collect(z.RRsets()), clusterList{}
	}
	return mustCompile(t, view), err
}

// changeRandomly makes one random change to the fixture's zones, clusters, pools or fenced
// addresses.
func (w *fixture) changeRandomly(t *testing.T, g generator) {
	zones, clusters := g.randomState()
	i, z := g.IntN(len(w.clusters)), &w.zones[0]
	switch c := &w.clusters[i]; g.IntN(14) {
	case 0:
		w.extraFenced = g.randomAddrs()
	case 1:
		all := []PoolTarget{
			{Name: "a", Addrs: g.randomAddrs(), Fenced: g.IntN(3) == 0},
			{Name: "b", Addrs: g.randomAddrs()},
		}
		w.pools = []PoolView{
			{
				Name:          "p",
				Zone:          z.Name,
				Record:        "c1",
				RoutingPolicy: RoutingWeighted,
				AllTargets:    all,
				Targets:       all[g.IntN(3):],
			},
		}
	case 2:
		name := []string{"c0", "c0a", "x.c0a", "x.c1", "a"}[g.IntN(5)]
		z.Records = append(zones[0].Records[:g.IntN(8)],
			RRset{Name: name, Type: dns.TypeMX, Values: []string{"1 primary.c0"}},
			RRset{Name: "b", Type: dns.TypeCNAME, Values: []string{"primary.c1"}})
	case 3:
		z.Keys, z.SignedAt = testKeys(t)[:g.IntN(2)], time.Unix(1e9+g.Int64N(2)*1e5, 0)
	case 4:
		copy(clusters, w.clusters)
		w.clusters, w.builder = clusters, NewViewBuilder(w.zones, clusters)
		return
	case 5:
		clusters[0].Name = c.Name
		*c = clusters[0]
	case 6:
		c.Primary = &Target{
			Name:    "z",
			Addrs:   g.randomAddrs(),
			Records: map[string]string{"* TXT": "any", "HTTPS": fmt.Sprint("1 . ipv4hint=10.0.0.", g.IntN(12))},
		}
	case 7, 8:
		c.Replicas = g.randomTargets()
	default:
		c.Primary, c.Epoch = g.optionalTarget(), c.Epoch+1
	}
	w.builder.SetCluster(i, w.clusters[i])
}

// A server that has reached a view through any sequence of changes and queries gives the same
// answers, denials and transfers as one that has compiled the view from scratch.
func TestIncrementalViewEqualsFullBuild(t *testing.T) {
	const apex = "example.test."
	g := generator{rand.New(rand.NewPCG(*seedFlag, 17))}
	zones, clusters := g.randomState()
	fix := newFixture(t, append(zones, ZoneSpec{Name: "h1.c1.example.test", NS: zones[0].NS}), clusters)
	same := func(what string, got, want any) {
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("view %d, %s:\n%v\nwant\n%v", fix.index, what, got, want)
		}
	}
	var before []dns.RR
	for range 300 {
		for range g.IntN(3) {
			fix.changeRandomly(t, g)
		}
		p, errs := fix.publishView()
		whole, want := fix.compileFromScratch(t)
		same("faults", errs, want)
		names := slices.Sorted(maps.Keys(whole.nodesByName()))
		for range 100 {
			name := []string{"", "", "", "0.", "zz.", "z"}[g.IntN(6)] + names[g.IntN(len(names))]
			q := dns.Question{
				Name:  name,
				Qtype: []uint16{dns.TypeA, dns.TypeA, dns.TypeSRV, dns.TypeMX, dns.TypeSOA, dns.TypeANY}[g.IntN(6)],
			}
			age, client := time.Duration(g.IntN(3))*50*time.Second, g.randomAddr()
			got, want := resolveFor(p.ix, age, q, true, client), resolveFor(whole, age, q, true, client)
			same(q.String(), []any{got.rcode, got.answer, got.authority, got.additional}, []any{
				want.rcode, want.answer, want.authority, want.additional,
			})
			compareFast(t, fix.server, queryFor(t, name, q.Qtype, 2|32|4*g.IntN(2)))
		}
		records := whole.zones[apex].collectRecords()
		if g.IntN(3) == 0 {
			same("AXFR", p.ix.zones[apex].collectRecords(), records)
		}
		if h := p.histories[apex]; before != nil {
			st := h.diffs[len(h.diffs)-1]
			removed, added := diffRecords(before[1:], records[1:])
			same("IXFR", fmt.Sprint(diffRecords(st.removed, removed))+fmt.Sprint(diffRecords(st.added, added)),
				"[] [][] []")
		}
		before = records
	}
}

// The cost of changing one cluster does not grow with the number of clusters. Allocations serve as
// the measure of the work for the view, index, signatures, history and change tracking.
func TestChangeCostIgnoresClusterCount(t *testing.T) {
	cost := func(n int) float64 {
		zones, clusters := benchZones(), copiesOf("c", n)
		zones[0].Keys = testKeys(t)
		for i := range clusters {
			zones[0].Records = append(zones[0].Records, RRset{
				Name:   fmt.Sprint("app", i),
				Type:   dns.TypeCNAME,
				Values: []string{fmt.Sprint("primary.c", i)},
			})
		}
		fix, c := newFixture(t, zones, clusters), clusters[5]
		return testing.AllocsPerRun(10, func() {
			c.Primary, c.Epoch = &c.Members[c.Epoch%2], c.Epoch+1
			fix.builder.SetCluster(5, c)
			_, _ = fix.publishView()
			fix.extraFenced = parseAddrs(fmt.Sprint("10.9.0.", c.Epoch)) // No static record names this host.
			_, _ = fix.publishView()
		})
	}
	if few, many := cost(10), cost(500); many > 1.2*few {
		t.Errorf("%.0f allocations among 10 clusters, %.0f among 500", few, many)
	}
}

// A thousand changes in one second result in about 50 views, and the served view stays recent.
func TestRapidChangesAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, source := fastServer(t, 0)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.followSource(ctx)
		views := map[*publishedIndex]bool{}
		for i := range uint64(1000) {
			source.Set(&View{Index: 100 + i})
			time.Sleep(time.Millisecond)
			p := s.current.Load()
			if views[p] = true; p.ix.view.Index+25 < 100+i {
				t.Errorf("after change %d it answers from %d", 100+i, p.ix.view.Index)
			}
		}
		if time.Sleep(time.Second); len(views) > 51 || s.current.Load().ix.view != source.View() {
			t.Errorf("%d views of 1000 changes in a second, the last of %d", len(views), s.current.Load().ix.view.Index)
		}
	})
}

// After an initial burst, each view is followed by a pause as long as the view took to build.
func TestViewBuildDutyCycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var work dutyCycle
		for i := range 100 {
			began := time.Now()
			time.Sleep(time.Second)
			rest := work.pauseAfter(began)
			time.Sleep(rest)
			pausesTooEarly := i < 10 && rest != 0
			hasWrongPause := i > 10 && rest != time.Second
			if pausesTooEarly || hasWrongPause {
				t.Fatalf("after view %d it rests for %s", i, rest)
			}
		}
	})
}
