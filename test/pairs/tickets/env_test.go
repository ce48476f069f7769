//go:build integration

package tickets

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/test/pairs"
)

//go:embed writer.sh
var writerScript string

// node is a Pacemaker node that also runs witness-agent.
type node struct {
	*pacemaker.Node
}

// testEnv is a witness cluster with the Pacemaker nodes that share the lease "shop".
type testEnv struct {
	*lab.WitnessCluster
	nodes           []*node
	expectedWriters []string // The service must have run on these nodes so far, in this order.
}

// envOptions describes the setup of a test case.
type envOptions struct {
	sites       []int  // This is the node count of each cluster. Several clusters use a ticket.
	selfFencing bool   // The lease uses self-fencing, and the hosts have no BMC.
	stonith     bool   // Pacemaker also fences, through fence_witness. This requires a ticket.
	policy      string // This is additional YAML for the lease.
}

// newTestEnv sets everything up as docs/guides/pacemaker-tickets.md describes. It also returns the
// node that runs the service.
func newTestEnv(t *testing.T, options envOptions) (*testEnv, *node) {
	l := lab.Open(t)
	env, dir := &testEnv{
		WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig}),
	}, l.DataDir()
	lab.WriteFile(t, dir, "written", "")
	for to, from := range map[string]string{
		"sbin/witness-agent": lab.Build(t, "cmd/witness-agent"),
		"sbin/fence_witness": lab.Build(t, "cmd/fence_witness"),
		"ocf/quorate/lease":  filepath.Join(lab.ModuleRoot(t), "image/package/ocf-lease"),
		"ocf/lab/writer":     lab.WriteFile(t, dir, "writer", writerScript),
	} {
		env.Client.Run(t, "install", "-D", from, filepath.Join(dir, to))
	}
	var hosts, devices, members string
	for site, size := range options.sites {
		for _, n := range pacemaker.NewCluster(t, l, pacemaker.Settings{
			Nodes:         size,
			NodeOffset:    len(env.nodes),
			FenceAgentDir: dir + "/sbin",
		}).Nodes {
			env.nodes = append(env.nodes, &node{Node: n})
			fence := ""
			if !options.selfFencing {
				n.BMC = l.AddBMC(t, len(env.nodes), n.Host)
				fence = ", fence: [{level: 1, device: bmc-" + n.Name + "}]"
				devices += n.BMC.DeviceYAML("bmc-"+n.Name) + "\n"
			}
			hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s]%s}\n", n.Name, site+1, n.Host.IP(), fence)
			members += fmt.Sprintf("{name: %s, host: %[1]s}, ", n.Name)
		}
	}
	if options.selfFencing {
		options.policy += "fencing: self, self_fencing: software"
	}
	env.Apply(t, fmt.Sprintf("sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n%sdevices:\n"+
		"%sclusters: [{name: shop, kind: lease, ttl: 10s, members: [%s], %s}]\n",
		hosts, devices, members, options.policy))
	for _, n := range env.nodes {
		env.bootNode(t, n, options)
	}
	return env, env.waitForService(t, env.nodes...)
}

// bootNode installs a prepared CIB (Pacemaker's configuration) on the node, and starts
// witness-agent, corosync and Pacemaker.
func (r *testEnv) bootNode(t *testing.T, n *node, options envOptions) {
	dir := r.Lab.DataDir()
	group := strings.NewReplacer(
		`<primitive id="shop-service" class="systemd" type="shop"/>`, `<primitive id="svc" class="ocf" `+
			`provider="lab" type="writer"><instance_attributes id="svc-p"><nvpair id="svc-f" name="file" value="`+dir+
			`/written"/></instance_attributes></primitive>`,
		`<nvpair id="shop-lease-name"`, `<nvpair id="state" name="state_dir" value="/run/agent"/><nvpair `+
			`id="shop-lease-name"`,
	).Replace(lab.ReadExample(t, "pacemaker-tickets/group.xml"))
	constraints, ticket := "<constraints/>", ""
	if len(options.sites) > 1 || options.stonith {
		constraints = lab.ReadExample(t, "pacemaker-tickets/constraints.xml")
		ticket = "ticket: shop"
	}
	if options.stonith {
		group += `<primitive id="witness" class="stonith" type="fence_witness"><instance_attributes id="w"><nvpair ` +
			`id="w-u" name="url" value="` + r.URLs() +
			`"/><nvpair id="w-c" name="cluster" value="shop"/></instance_attributes></primitive>`
	}
	cib := lab.WriteFile(t, dir, "cib.xml", fmt.Sprintf(
		`<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options"><nvpair id="s" name="stonith-enabled" value="%v"/><nvpair id="d" name="dc-deadtime" value="5s"/></cluster_property_set>
</crm_config><nodes/><resources>%s</resources>%s</configuration><status/></cib>`, options.stonith, group, constraints,
	))
	n.runScript(t, `mount -t overlay overlay -o lowerdir=`+dir+`/ocf:/usr/lib/ocf/resource.d /usr/lib/ocf/resource.d
install -o hacluster -g haclient -m 600 `+cib+` /var/lib/pacemaker/cib/`)
	n.Host.MustStart(t, lab.Command{
		Argv: []string{"witness-agent", "run", "--config", lab.WriteFile(t, dir, n.Name+".yaml", fmt.Sprintf(
			"witnesses: [%s]\nstate_dir: /run/agent\nreset: none\nstop_timeout: 15s\n"+
				"leases: [{name: shop, member: %s, pacemaker: {%s}}]\n", r.URLs(), n.Name, ticket))},
	})
	n.Host.MustStart(t, lab.Command{Argv: []string{"corosync", "-f"}})
	lab.WaitValue(t, lab.DefaultTimeout, "corosync of "+n.Name, n.Quorum)
	n.Host.MustStart(t, lab.Command{Name: "pacemaker", Argv: []string{"pacemakerd", "-f"}})
}

func (n *node) runScript(t *testing.T, script string) string {
	t.Helper()
	return n.Host.Run(t, "sh", "-ec", script)
}

// waitForOutput runs the script repeatedly until it succeeds and prints all of want.
func (n *node) waitForOutput(t *testing.T, script string, want ...string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout,
		func(ctx context.Context) (string, error) { return n.Host.TryRun(ctx, "sh", "-c", script) }, want...)
}

func (r *testEnv) otherNodes(excluded *node) []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return n == excluded })
}

// readWriters returns the node name of every write of the service so far, in order.
func (r *testEnv) readWriters(t *testing.T) []string {
	return strings.Fields(lab.ReadFile(t, r.Lab.DataDir(), "written"))
}

// waitForService waits until one of the candidates has written ten more times, and returns that
// node. It fails the test if any other node has written between the previous active node and this
// one.
func (r *testEnv) waitForService(t *testing.T, candidates ...*node) (active *node) {
	t.Helper()
	before := len(r.readWriters(t))
	lab.WaitFor(t, lab.DefaultTimeout, "the service", func() bool {
		since := strings.Join(r.readWriters(t)[before:], " ")
		at := slices.IndexFunc(candidates, func(n *node) bool { return strings.Count(since, n.Name) >= 10 })
		if at >= 0 {
			active = candidates[at]
		}
		return at >= 0
	})
	r.expectedWriters = slices.Compact(append(r.expectedWriters, active.Name))
	if got := slices.Compact(r.readWriters(t)); !slices.Equal(got, r.expectedWriters) {
		t.Fatalf("the service wrote on %v, want %v", got, r.expectedWriters)
	}
	return active
}

// cutPower simulates a power loss. It isolates the node first, so that no peer sees its connections
// being closed.
func (r *testEnv) cutPower(t *testing.T, n *node) {
	r.Lab.Isolate(t, n.Host)
	n.Host.KillAll(t)
	if n.BMC != nil {
		n.BMC.SetPower(t, "Off")
	}
}

// waitReady waits until the witnesses would grant the lease to a node.
func (r *testEnv) waitReady(t *testing.T, n *node) {
	t.Helper()
	pairs.WaitReady(t, r.WitnessCluster, "shop", n.Name)
}
