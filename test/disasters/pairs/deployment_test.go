//go:build integration

package pairs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

const (
	writeInterval = 10 * time.Millisecond
	bootTime      = 2 * time.Second
	// settleTime is how long a rebooted standby must be reachable before a fast failover counts on
	// it.
	settleTime = 16 * time.Second
	// longestPeriod is the longest polling period of any side. Failures come at a random moment in
	// it.
	longestPeriod = 5 * time.Second
)

var sites = []string{"site1", "site2", "site3"}

// servers are two database hosts at the first two sites of a WAN with 30 ms round trips.
type servers struct {
	lab     *lab.Lab
	wan     *lab.WAN
	members []*pairs.Member
	client  *pairs.Client // client writes to both hosts, so that the time to find the primary is never measured.
}

func newServers(t *testing.T) *servers {
	l := lab.Open(t)
	s := &servers{lab: l, wan: l.AddWAN(t, lab.GoodLink), members: pairs.NewMembers(t, l)}
	for i, m := range s.members {
		s.wan.Place(t, sites[i], m.Host)
	}
	return s
}

func (s *servers) siteOf(m *pairs.Member) string { return sites[slices.Index(s.members, m)] }

// waitRandomMoment waits until the primary accepts writes, and then for a random part of the
// longest polling period, so that a failure is not aligned with any timer.
func (s *servers) waitRandomMoment(t *testing.T, primary *pairs.Member) {
	t.Helper()
	s.waitWrite(t, primary, time.Now())
	lab.Sleep(t, rand.N(longestPeriod))
}

// measureOutage injects a failure and returns the seconds until the other host acknowledges a
// write.
func (s *servers) measureOutage(t *testing.T, primary *pairs.Member, inject func()) float64 {
	t.Helper()
	failedAt := time.Now()
	inject()
	return s.waitWrite(t, primary.Peer, failedAt).Sub(failedAt).Seconds()
}

// waitWrite waits until a member has acknowledged a write after the given time, and returns the
// time of the first such acknowledgment.
func (s *servers) waitWrite(t *testing.T, m *pairs.Member, after time.Time) time.Time {
	t.Helper()
	return lab.WaitValue(t, 2*lab.DefaultTimeout, "a write on "+m.Name, func(context.Context) (time.Time, error) {
		for _, w := range s.client.Writes() {
			if w.Acked && w.Member == m.Name && w.End.After(after) {
				return w.End, nil
			}
		}
		return time.Time{}, fmt.Errorf("%s has acknowledged no write", m.Name)
	})
}

// guide names the examples that a deployment uses.
type guide struct {
	examples string // A directory in examples/.
	cluster  string
}

// deployment is a pair under Quorate, with a witness at each site and a BMC and a watchdog for each
// host.
type deployment struct {
	*servers
	guide
	witnesses *lab.WitnessCluster
	watchdogs map[*pairs.Member]*lab.Watchdog
}

// deployFromGuide starts the witnesses and a pair as a guide describes, and tests the fence
// devices. The Raft leader ends up at the third site.
func deployFromGuide(t *testing.T, g guide, service pairs.Service) *deployment {
	d := &deployment{servers: newServers(t), guide: g, watchdogs: map[*pairs.Member]*lab.Watchdog{}}
	d.witnesses = d.lab.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig})
	for i, n := range d.witnesses.Nodes {
		d.wan.Place(t, sites[i], n.Host)
	}
	t.Cleanup(func() { d.saveEvents(t) })
	for i, m := range d.members {
		m.BMC = d.lab.AddBMC(t, i+1, m.Host)
		m.BMC.ControlPower(t)
		d.wan.Place(t, sites[i], m.BMC.Host)
		d.watchdogs[m] = m.Host.AddWatchdog(t)
		d.configureAgent(t, m, service.SetUp(t, m))
	}
	d.witnesses.Apply(t, d.readManifest(t))
	agent, emulator := lab.Build(t, "cmd/witness-agent"), lab.Build(t, "test/cmd/labwatchdog")
	for _, m := range d.members {
		start := func() error {
			m.Host.MustStart(t, m.Command(emulator, d.watchdogs[m].Device, agent, "run", "--config", m.Config()))
			return nil
		}
		m.Host.OnBoot(t, bootTime, start)
		must.NoError(t, start())
	}
	d.waitReady(t)
	d.client = pairs.NewClient(t, service, writeInterval, d.members)
	d.testFenceDevices(t)
	d.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "", "witness", "move-leader", "w3")
	lab.Sleep(t, settleTime)
	return d
}

// readManifest returns the guide's manifest, with the sites, addresses and BMCs of the lab.
func (d *deployment) readManifest(t *testing.T) string {
	text := lab.ReadExample(t, d.examples+"/quorate.yaml")
	for i, m := range d.members {
		name := fmt.Sprint("bmc-db", i+1)
		device := regexp.MustCompile(`(?m)^- name: ` + name + `(\n  .*)*`)
		text = device.ReplaceAllLiteralString(text, m.BMC.DeviceYAML(name))
		text = strings.Replace(text, fmt.Sprintf("[10.0.%d.21]", i+1), "["+m.Host.IP()+"]", 1)
	}
	return strings.NewReplacer("north", sites[0], "south", sites[1], "west", sites[2]).Replace(text)
}

// configureAgent writes the agent.yaml of a member, with the watchdog setting from the guide. The
// agent contacts the witness at its own site first, which is the one that a site failure takes
// away.
func (d *deployment) configureAgent(t *testing.T, m *pairs.Member, driver string) {
	_, afterCredentials, _ := strings.Cut(lab.ReadExample(t, d.examples+"/agent.yaml"), ".key\n")
	general, _, _ := strings.Cut(afterCredentials, "leases:")
	urls := lab.Map(d.witnesses.Nodes, (*lab.Node).URL)
	own := slices.Index(d.members, m)
	urls[0], urls[own] = urls[own], urls[0]
	lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf(`witnesses: [%s]
state_dir: %s/agent
reset: none
%sleases:
- name: %s
  member: %s
  %s
`, strings.Join(urls, ","), m.Dir, general, d.cluster, m.Name, driver))
}

// testFenceDevices power-cycles each host while it is the replica (docs/guides/fence-devices.md).
func (d *deployment) testFenceDevices(t *testing.T) {
	reboot := func(m *pairs.Member) {
		name := fmt.Sprint("db", slices.Index(d.members, m)+1)
		d.witnesses.Ctl(t, "fence", "reboot", name, "--reason", "test the fence device", "--yes")
		d.waitReady(t)
	}
	first := d.waitReady(t)
	reboot(first.Peer)
	d.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", d.cluster, "--reason",
		"test the other fence device")
	must.Equal(t, d.waitReady(t), first.Peer, "as the primary after the switchover")
	reboot(first)
}

func (d *deployment) queryOverview(ctx context.Context) (o adminapi.ClusterOverview, err error) {
	err = d.witnesses.Get(ctx, "/v1/clusters/"+d.cluster+"/overview?consistent=true", &o)
	return o, err
}

// waitReady waits until the standby could take over, and returns the primary.
func (d *deployment) waitReady(t *testing.T) *pairs.Member {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, "a primary and a ready standby",
		func(ctx context.Context) (*pairs.Member, error) {
			o, err := d.queryOverview(ctx)
			if err != nil {
				return nil, err
			}
			for _, m := range o.Cluster.Members {
				if !m.Ready || m.Fenced || m.IneligibleReason != "" {
					return nil, fmt.Errorf("not ready: %+v", m)
				}
			}
			i := slices.IndexFunc(d.members, func(m *pairs.Member) bool { return m.Name == o.Cluster.Primary })
			if i < 0 || o.Cluster.PendingFence != nil {
				return nil, fmt.Errorf("no primary: %s", o.Cluster.Text)
			}
			return d.members[i], nil
		})
}

// waitForecast waits until the witnesses forecast an automatic failover for a scenario.
func (d *deployment) waitForecast(t *testing.T, id string) forecast.Scenario {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, "an automatic failover for "+id,
		func(ctx context.Context) (forecast.Scenario, error) {
			o, err := d.queryOverview(ctx)
			i := slices.IndexFunc(o.Forecast.Scenarios, func(s forecast.Scenario) bool { return s.ID == id })
			if err != nil || i < 0 {
				return forecast.Scenario{}, fmt.Errorf("there is no such forecast: %v", err)
			}
			s := o.Forecast.Scenarios[i]
			return s, lab.ErrorUnless(s.Outcome == forecast.Automatic, s.Summary)
		})
}

// requireOnePrimary fails if the old primary acknowledged a write after its successor had.
func (d *deployment) requireOnePrimary(t *testing.T, old *pairs.Member, since time.Time) {
	t.Helper()
	promoted := d.waitWrite(t, old.Peer, since)
	if d.client.CheckAckedSince(promoted, old.Name) == nil {
		t.Errorf("%s acknowledged a write after %s had taken over", old.Name, old.Peer.Name)
	}
}

// saveEvents writes the witnesses' events to the logs of the test.
func (d *deployment) saveEvents(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := d.witnesses.TryCtl(ctx, "events", "--since", "-1000")
	lab.WriteFile(t, d.lab.LogDir(), "events.log", fmt.Sprintln(out, err))
}
