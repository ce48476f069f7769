package traffic

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

func includeAll(string) bool { return true }

// placeHosts puts h1 at the site north, which has a price, and h2 and h3 at the site south. It also
// adds the corosync cluster web, which has a node at each site.
func placeHosts(t *testing.T, node *memlog.Node) {
	cfg := *node.State().Config
	cfg.Sites = []host.Site{
		{Name: "north", EgressPrice: &host.EgressPrice{PerGiB: 0.25, Currency: "EUR"}}, {Name: "south"},
	}
	cfg.Hosts = append(slices.Clone(cfg.Hosts),
		host.Host{Name: "n1", Addresses: []string{"10.0.1.1"}}, host.Host{Name: "n2", Addresses: []string{"10.0.1.2"}})
	for i, site := range []string{"north", "south", "south", "north", "south"} {
		cfg.Hosts[i].Site = site
	}
	cfg.Clusters = append(slices.Clone(cfg.Clusters), cluster.ClusterSpec{
		Name:    "web",
		Kind:    "corosync",
		Fencing: cluster.FencingOff,
		Members: []cluster.MemberSpec{{Name: "n1", Host: "n1", NodeID: 1}, {Name: "n2", Host: "n2", NodeID: 2}},
	})
	node.Must(t, witness.Configure{Config: cfg})
}

// reportPosition writes the member key of the replica pgN. more has further JSON fields.
func reportPosition(t *testing.T, node *memlog.Node, n, position int64, more string) {
	value := fmt.Sprintf(`{"role":"replica","state":"running","timeline":1,"xlog_location":%d%s}`, position, more)
	node.Must(t, memlog.PutDemoKey(fmt.Sprint("members/pg", n), value, n))
}

func TestOnlyWALFromAnotherSiteIsCounted(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		placeHosts(t, node)
		var m Meter
		for _, step := range []struct {
			what                   string
			member, position, want int64
			more                   string
		}{
			{"the first position", 2, 1000, 0, ""},
			{"progress", 2, 1100, 100, ""},
			{"a restart", 2, 900, 100, ""},
			{"progress after the restart", 2, 1150, 150, ""},
			{"a second replica", 3, 1000, 150, ""},
			{"progress of the second replica", 3, 1150, 300, ""},
			{"cascading within a site", 3, 2000, 300, `,"tags":{"replicatefrom":"pg2"}`},
			{"WAL from the archive", 2, 3000, 300, `,"state":"in archive recovery"`},
			{"a rebuilt replica", 2, 10, 300, `,"timeline":2`},
			{"progress after the rebuild", 2, 30, 320, `,"timeline":2`},
			{"the writes of a primary", 2, 9000, 320, `,"role":"master"`},
		} {
			reportPosition(t, node, step.member, step.position, step.more)
			m.Sample(node.State(), time.Now())
			links := m.Report(node.State(), time.Now(), includeAll).Links
			must.Equal(t, len(links), 1, step.what)
			must.Equal(t, fmt.Sprint(links[0].From, links[0].To, links[0].Bytes), fmt.Sprint("northsouth", step.want),
				step.what)
		}
	})
}

func TestCostAndUnknownVolumes(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		var m Meter
		start := time.Now()
		must.Contain(t, fmt.Sprint(m.Report(node.State(), start, includeAll)), "host h1 has no site")
		placeHosts(t, node)
		for _, position := range []int64{1, 1 + 2*bytesPerGiB} {
			reportPosition(t, node, 2, position, "")
			m.Sample(node.State(), start)
		}
		early := m.Report(node.State(), start.Add(time.Minute), includeAll)
		must.Equal(t, *early.Links[0].Cost, 0.5)
		must.Equal(t, early.Links[0].MonthlyCost, nil)
		must.Contain(t, fmt.Sprint(early.Unmeasured), "demo pg3 has not yet reported",
			"web the traffic cannot be measured. Clusters of kind corosync")
		must.Equal(t, *m.Report(node.State(), start.Add(24*time.Hour), includeAll).Links[0].MonthlyCost, 15.0)
		onlyWeb := m.Report(node.State(), start, func(name string) bool { return name == "web" })
		must.Equal(t, len(onlyWeb.Links) > 0 || strings.Contains(fmt.Sprint(onlyWeb), "demo"), false)
	})
}

func TestProjectionStartsWithTheReplicationToASite(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		var m Meter
		placeHosts(t, node)
		m.Sample(node.State(), time.Now())
		start := time.Now().Add(10 * 24 * time.Hour)
		for i, position := range []int64{1, 1 + 2*bytesPerGiB} {
			reportPosition(t, node, 2, position, "")
			m.Sample(node.State(), start.Add(time.Duration(i)*time.Minute))
		}
		must.Equal(t, *m.Report(node.State(), start.Add(24*time.Hour), includeAll).Links[0].MonthlyCost, 15.0)
		must.Equal(t, m.Report(node.State(), start.Add(time.Minute), includeAll).Links[0].MonthlyCost, nil)
	})
}
