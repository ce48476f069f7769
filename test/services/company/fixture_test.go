//go:build integration

package company

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
)

const (
	patroniPort = 8008
	// patience is the time for one step on a busy machine.
	patience = 2 * time.Minute
)

// company runs the example company. One lab host has the addresses of all database hosts.
type company struct {
	*lab.WitnessCluster
	t       *testing.T
	ctx     context.Context
	config  witness.Config
	servers *lab.Host
	workers sync.WaitGroup

	members map[string][]*fakepatroni.Member // members is indexed by cluster.
	stops   map[*fakepatroni.Member]context.CancelFunc

	mu sync.Mutex
	// backupAges and slots hold what the agents report, by cluster and by host.
	backupAges map[string]time.Duration
	slots      map[string][]api.ReportedSlot
	reporting  []*fakepatroni.Member
}

// startCompany starts the witnesses, of which w3 is behind a transatlantic link.
func startCompany(t *testing.T) *company {
	l := lab.Open(t)
	wan := l.AddWAN(t, lab.Link{RoundTrip: 90 * time.Millisecond})
	ctx, cancel := context.WithCancel(t.Context())
	c := &company{
		t:          t,
		ctx:        ctx,
		config:     readExample(t, "quorate.yaml"),
		servers:    l.AddRoutedHost(t, "servers", "10.0.0.1"),
		members:    map[string][]*fakepatroni.Member{},
		stops:      map[*fakepatroni.Member]context.CancelFunc{},
		backupAges: map[string]time.Duration{},
		slots:      map[string][]api.ReportedSlot{},
	}
	t.Cleanup(func() { cancel(); c.workers.Wait() })
	c.WitnessCluster = l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig, Prepare: func(n *lab.Node) {
		n.Host.Run(t, "ip", "route", "add", "10.0.0.0/16", "dev", "eth0")
		c.servers.Run(t, "ip", "route", "add", n.Host.IP(), "dev", "eth0")
		if n.Name == "w3" {
			wan.Place(t, "toronto", n.Host)
		}
	}})
	c.WaitEtcd(t)
	fakepatroni.ServeProbesOn(ctx, must.Get(c.servers.Listen(ctx, fmt.Sprint("0.0.0.0:", patroniPort)))(t))
	c.workers.Go(func() {
		for retry.Sleep(ctx, 3*time.Second) {
			c.sendAgentReports()
		}
	})
	return c
}

func examplePath(t *testing.T, name string) string {
	return filepath.Join(lab.ModuleRoot(t), "examples", "risk-analysis", name)
}

func readExample(t *testing.T, name string) witness.Config {
	return *manifest.Read(manifest.Source{Name: name, Raw: must.ReadFile(t, examplePath(t, name))}).Config
}

// startMember starts the simulated Patroni and the simulated agent of one member. Member a starts as
// the primary. All clusters but payments replicate synchronously, and payments uses a watchdog.
func (c *company) startMember(cfg *witness.Config, name string, spec cluster.MemberSpec) {
	m := &fakepatroni.Member{
		Cluster:  name,
		Name:     spec.Name,
		Address:  cfg.Host(spec.Host).Addresses[0],
		Port:     patroniPort,
		Servers:  c.Addrs(lab.EtcdPort)[:2],
		Primary:  spec.Name == "a",
		TTL:      30 * time.Second,
		LoopWait: 2 * time.Second,
		Partner:  map[string]string{"a": "b", "b": "a"}[spec.Name],
		Watchdog: name == "payments",
		Dial:     c.servers.DialFrom,
	}
	m.Synchronous.Store(name != "payments")
	c.servers.Run(c.t, "ip", "address", "replace", m.Address, "dev", "eth0")
	c.members[name] = append(c.members[name], m)
	ctx, cancel := context.WithCancel(c.ctx)
	c.stops[m] = cancel
	c.workers.Go(func() { m.Run(ctx) })
	c.changeReports(func() { c.reporting = append(c.reporting, m) })
}

// startCluster starts the primary of a cluster, and then its replica.
func (c *company) startCluster(cfg *witness.Config, spec *cluster.ClusterSpec) {
	for _, member := range spec.Members {
		c.startMember(cfg, spec.Name, member)
		primary := c.members[spec.Name][0]
		lab.WaitFor(c.t, patience, "the primary of "+spec.Name, func() bool { return primary.PrimarySince.Load() != 0 })
	}
}

// stopReplica stops member b of a cluster, and its agent.
func (c *company) stopReplica(name string) {
	primary, replica := c.members[name][0], c.members[name][1]
	primary.Synchronous.Store(false)
	c.stops[replica]()
	c.changeReports(func() {
		c.reporting = slices.DeleteFunc(c.reporting, func(m *fakepatroni.Member) bool { return m == replica })
	})
}

// changeReports calls change with exclusive access to what the agents report.
func (c *company) changeReports(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// hostOf returns the name of the host of a member.
func hostOf(m *fakepatroni.Member) string {
	return m.Cluster + map[string]string{"a": "-1", "b": "-2"}[m.Name]
}

// callAPI calls a witness from its own host.
func callAPI(ctx context.Context, n *lab.Node, method, path string, body, out any) error {
	raw, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return n.Host.APIClient(10*time.Second, nil).CallOK(ctx, method, n.URL()+path, string(raw), out)
}

// sendAgentReports sends the report of each agent about backups and slots to each witness.
func (c *company) sendAgentReports() {
	type call struct {
		path string
		body any
	}
	var calls []call
	c.changeReports(func() {
		for _, m := range c.reporting {
			name, path := hostOf(m), "/v1/clusters/"+m.Cluster
			calls = append(calls, call{path + "/member-config", api.MemberConfigReport{
				Host:    name,
				Digest:  "1",
				Sources: []api.ConfigSource{{Name: api.SourcePostgreSQL}},
				Postgres: &api.PostgresReport{
					InRecovery:         m.PrimarySince.Load() == 0,
					HotStandbyFeedback: true,
					Slots:              c.slots[name],
				},
			}})
			if m.Primary {
				backup := api.BackupReport{Host: name, Label: "full", Age: c.backupAges[m.Cluster].Seconds()}
				calls = append(calls, call{path + "/backups", backup})
			}
		}
	})
	for _, n := range c.Nodes {
		for _, next := range calls {
			if err := callAPI(c.ctx, n, "POST", next.path, next.body, nil); err != nil && c.ctx.Err() == nil {
				c.t.Log("an agent's report failed:", err)
			}
		}
	}
}

// runDrill starts a drill as soon as all clusters are healthy, and waits until it has completed. As
// the agent of the cluster, it reports each task as successful.
func (c *company) runDrill(kind, clusterName string) {
	name, n := kind+"-"+clusterName, c.Nodes[0]
	var started api.CommitResponse
	request := api.DrillRequest{By: "anna", Reason: "test"}
	lab.Wait(c.t, patience, "the start of "+name, func(ctx context.Context) error {
		return callAPI(ctx, n, "POST", "/v1/drills/"+name+"/run", request, &started)
	})
	var body api.ExecutionBody
	lab.Wait(c.t, patience, "the end of "+name, func(ctx context.Context) error {
		var tasks api.TasksBody
		path, agent := "/v1/clusters/"+clusterName+"/tasks", clusterName+"-1"
		if err := n.Get(ctx, path+"?host="+agent, &tasks); err != nil {
			return err
		}
		for _, task := range tasks.Tasks {
			outcome := api.TaskOutcome{Host: agent, OK: true, Text: "the backup was restored"}
			stepPath := fmt.Sprint(path, "/", task.Execution, "/", task.Step.ID)
			if err := callAPI(ctx, n, "POST", stepPath, outcome, nil); err != nil {
				return err
			}
		}
		if err := n.Get(ctx, fmt.Sprint("/v1/executions/", started.ID), &body); err != nil {
			return err
		}
		return lab.ErrorUnless(!body.Execution.IsOpen(), body.Execution)
	})
	if state := body.Execution.State; state != recovery.Completed {
		c.t.Fatalf("drill %s ended as %s:\n%s", name, state, c.Ctl(c.t, "execution", "show", fmt.Sprint(started.ID)))
	}
}
