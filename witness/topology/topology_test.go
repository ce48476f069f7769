package topology_test

import (
	"encoding/json"
	"encoding/xml"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/topology"
)

var (
	update   = flag.Bool("update", false, "write docs/images/map.svg")
	pictures = flag.String("pictures", "", "directory to which each test writes its drawing")
)

var threeWitnesses = []membership.WitnessInfo{
	{Name: "w1", Alive: true, Voter: true, Site: "north"},
	{Name: "w2", Alive: true, Voter: true, Site: "south"},
	{Name: "w3", Alive: true, Voter: true, Site: "cloud"},
}

// newShopLog returns a log with the configuration in testdata/shop.yaml, in which pg1 is the
// primary of the cluster orders.
func newShopLog(t *testing.T) *memlog.Log {
	cfg, faults := manifest.Load("shop.yaml", must.ReadFile(t, "testdata/shop.yaml"), nil)
	must.Equal(t, len(faults), 0, faults)
	l := memlog.NewBootstrapped(t)
	l.MustApply(witness.Configure{Config: *cfg})
	for i, name := range []string{"pg1", "pg2"} {
		l.MustApply(cluster.LeaseGrant{ID: int64(i + 1), TTL: 30},
			memlog.PutTxn("/service/orders/members/"+name, `{"role":"replica","state":"running"}`, int64(i+1)))
	}
	l.MustApply(memlog.PutTxn("/service/orders/leader", "pg1", 1))
	return l
}

// newStateWithClusters returns a state with n clusters of three members at three sites. Cluster i
// depends on cluster i/3, and every seventh cluster has all of its members at one site.
func newStateWithClusters(t testing.TB, n int) *witness.State {
	cfg := witness.Config{Sites: []host.Site{{Name: "north"}, {Name: "south"}, {Name: "cloud"}}}
	for i := range n {
		c := cluster.ClusterSpec{Name: fmt.Sprintf("c%03d", i), Kind: "patroni"}
		if i > 1 {
			c.DependsOn = []string{cfg.Clusters[i/3].Name}
		}
		for j := range 3 {
			name := fmt.Sprintf("h%d-%d", i, j)
			cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + name, Driver: "redfish"})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Site:      cfg.Sites[j*min(1, (i+1)%7)].Name,
				Addresses: []string{fmt.Sprintf("10.%d.%d.%d", j, i/250, i%250)},
				Fence:     []host.FenceStep{{Level: 1, Device: "bmc-" + name}},
			})
			c.Members = append(c.Members, cluster.MemberSpec{Name: fmt.Sprint("pg", j), Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, c)
	}
	l := memlog.NewBootstrapped(t)
	l.MustApply(witness.Configure{Config: cfg})
	return l.State()
}

// drawMap returns the map of a state and its SVG, which must be well-formed XML. With the -pictures
// flag, it also saves the SVG.
func drawMap(t *testing.T, s *witness.State, w topology.MapOptions) (topology.Map, string) {
	t.Helper()
	m := must.Get(topology.Analyze(s.Config).BuildMap(s, w))(t)
	svg := m.Drawing.SVG()
	must.NoError(t, xml.Unmarshal([]byte(svg), new(struct{})))
	if *pictures != "" {
		name := fmt.Sprint(t.Name(), len(s.Config.Clusters), strings.Join(w.Clusters, ""), w.Site, ".svg")
		must.WriteFile(t, filepath.Join(*pictures, name), svg)
	}
	return m, svg
}

func formatPoints(m topology.Map) string {
	var out []string
	for _, p := range m.SinglePoints {
		out = append(out, fmt.Sprint(p.Stops, " ", p.Kind, " ", p.Name, p.Clusters))
	}
	return strings.Join(out, "; ")
}

// TestPicture checks the single points of failure of the example, and that its picture in the
// documentation is current.
func TestPicture(t *testing.T) {
	m, svg := drawMap(t, newShopLog(t).State(), topology.MapOptions{Witnesses: threeWitnesses})
	must.Equal(t, formatPoints(m),
		"decisions uplink isp-1[]; service site north[queue shop]; service feed north-b[queue shop]; "+
			"fencing site north[orders queue]; fencing site south[orders]; fencing device bmc3[queue]")
	must.Equal(t, m.SinglePoints[2].Text, "all members of queue depend on feed north-b. "+
		"If that component fails, no member is left to take over. "+
		"The outage would also affect these dependent clusters: shop. "+
		"Move one member to another feed")
	if *update {
		must.WriteFile(t, "../../docs/images/map.svg", svg)
	}
	must.Equal(t, svg == string(must.ReadFile(t, "../../docs/images/map.svg")), true,
		"docs/images/map.svg is out of date. Run the test with -update and review the result")
}

func TestSharedHypervisorIsASinglePoint(t *testing.T) {
	l := memlog.NewTwoSites(t)
	for _, third := range []string{"esx1", "esx2"} {
		cfg := l.Config()
		cfg.Hosts[0].Hypervisor, cfg.Hosts[1].Hypervisor, cfg.Hosts[2].Hypervisor = "esx1", "esx1", third
		l.MustApply(witness.Configure{Config: cfg})
		m, svg := drawMap(t, l.State(), topology.MapOptions{})
		must.Equal(t, strings.Contains(formatPoints(m), "service hypervisor esx1[crm]"), third == "esx1")
		must.Contain(t, svg, "on "+third)
	}
}

// TestReaderOfOneCluster checks that a restricted user learns nothing about other clusters, not
// even whether they exist.
func TestReaderOfOneCluster(t *testing.T) {
	s := newShopLog(t).State()
	w := topology.MapOptions{CanView: func(c, h string) bool { return c == "queue" || strings.HasPrefix(h, "app") }}
	m, _ := drawMap(t, s, w)
	all := string(must.Get(json.Marshal(m))(t))
	must.Contain(t, all, "app2", "north-b", "bmc3")
	for _, foreign := range []string{"shop", "orders", "db1", "web", "south", "north-a", "isp", "10.1.0.0/16"} {
		must.Equal(t, strings.Contains(all, foreign), false, foreign)
	}
	for _, w.Clusters = range [][]string{{"shop"}, {"nothing"}} {
		_, err := topology.Analyze(s.Config).BuildMap(s, w)
		must.Equal(t, entry.ErrorCode(err), entry.CodeNotFound)
	}
}

// TestMapOfManyClusters checks the limits and the filters of a map with many clusters.
func TestMapOfManyClusters(t *testing.T) {
	m, svg := drawMap(t, newStateWithClusters(t, 12), topology.MapOptions{Witnesses: threeWitnesses})
	must.Equal(t, m.Summary, "12 clusters and 3 witnesses, with 40 single points of failure.")
	must.Equal(t, strings.Index(svg, ">c003<") < strings.Index(svg, ">c009<"), true,
		"a cluster stands below what it needs")

	s := newStateWithClusters(t, 1000)
	m, svg = drawMap(t, s, topology.MapOptions{Witnesses: threeWitnesses})
	must.Contain(t, svg, "Not shown: 994 clusters", "1284 members", "142 clusters only at this site", ">c006<")
	must.Equal(t, fmt.Sprint(m.SinglePointsTotal, len(m.SinglePoints), len(m.SinglePoints[0].Clusters)), "3004 50 20")
	m, svg = drawMap(t, s, topology.MapOptions{Clusters: []string{"c300"}})
	must.Contain(t, m.Summary+svg, "9 clusters, with", ">c001<", ">c902<")
	m, _ = drawMap(t, s, topology.MapOptions{Site: "south"})
	must.Contain(t, m.Summary, "858 clusters (each with a member at south)")
}

// TestHostileNames checks that names are escaped and shortened, and that a forged shape cannot run
// or load anything.
func TestHostileNames(t *testing.T) {
	const hostile = "\"><script>alert(1)</script>&\u202e\uffff\x00\n漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字"
	l, long := newShopLog(t), strings.Repeat("W", 62)
	cfg := l.Config()
	cfg.Sites = append(cfg.Sites, host.Site{Name: long})
	cfg.Witnesses = []membership.WitnessSpec{
		{Name: "w1", Hypervisor: hostile, PowerFeed: hostile},
		{Name: "w2", Hypervisor: hostile, Uplink: strings.Repeat(hostile, 999)},
	}
	c := cluster.ClusterSpec{Name: long, Kind: "patroni", Fencing: "none", DependsOn: []string{"shop", "orders"}}
	for i := range 8 {
		name := fmt.Sprint(long, i)
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:       name,
			Site:       long,
			Addresses:  []string{fmt.Sprint("2001:db8:ffff:ffff:ffff:ffff:ffff:", i)},
			PowerFeeds: []string{hostile},
			Uplinks:    []string{name},
		})
		c.Members = append(c.Members, cluster.MemberSpec{Name: name, Host: name})
	}
	cfg.Clusters = append(cfg.Clusters, c)
	l.MustApply(witness.Configure{Config: cfg})
	m, svg := drawMap(t, l.State(), topology.MapOptions{
		Witnesses: append(slices.Clone(threeWitnesses), membership.WitnessInfo{Name: hostile, Site: hostile}),
	})
	must.Contain(t, svg, "&lt;script&gt;", "and 3 more", ">WWWWW…W0<title>"+long+"0</title>")
	must.Equal(t, strings.Contains(svg, "<script") || strings.Contains(svg, "href"), false)
	must.Contain(t, string(must.Get(json.Marshal(m))(t)), `"href":"#/clusters/shop"`)

	forged := topology.Shape{
		Tag:   "script",
		Attrs: map[string]string{"onload": "x", "fill": "url(//evil)", "x": `"`},
		Text:  "<",
	}
	must.Equal(t, forged.SVG(), "<g x=\"&quot;\">&lt;</g>\n")
}

func BenchmarkMap(b *testing.B) {
	s := newStateWithClusters(b, 1000)
	analysis := topology.Analyze(s.Config)
	for b.Loop() {
		m := must.Get(analysis.BuildMap(s, topology.MapOptions{Witnesses: threeWitnesses}))(b)
		b.ReportMetric(float64(len(must.Get(json.Marshal(m))(b))), "bytes")
	}
}
