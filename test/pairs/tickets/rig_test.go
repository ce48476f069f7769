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
var writer string

type node struct {
	*pacemaker.Node
}

type rig struct {
	*lab.WitnessCluster
	nodes []*node
	ran   []string // who has to have written so far, in that order
}

// variant is how a case differs.
type variant struct {
	sites   []int  // nodes of each cluster; with more than one there is a ticket
	self    bool   // fencing: self, and no BMC
	stonith bool   // Pacemaker fences too, by fence_witness, which needs a ticket too
	policy  string // more keys of the lease
}

// open sets everything up as the page says, and returns the node that runs the service.
func open(t *testing.T, v variant) (*rig, *node) {
	l := lab.Open(t)
	r, dir := &rig{WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig})}, l.DataDir()
	lab.WriteFile(t, dir, "written", "")
	for to, from := range map[string]string{
		"sbin/witness-agent": lab.Build(t, "cmd/witness-agent"), "sbin/fence_witness": lab.Build(t, "cmd/fence_witness"),
		"ocf/quorate/lease": filepath.Join(lab.ModuleRoot(t), "image/package/ocf-lease"), "ocf/lab/writer": lab.WriteFile(t, dir, "writer", writer),
	} {
		r.Client.Run(t, "install", "-D", from, filepath.Join(dir, to))
	}
	var hosts, devices, members string
	for site, size := range v.sites {
		for _, n := range pacemaker.NewCluster(t, l, pacemaker.Settings{Nodes: size, NodeOffset: len(r.nodes), FenceAgentDir: dir + "/sbin"}).Nodes {
			r.nodes = append(r.nodes, &node{Node: n})
			fence := ""
			if !v.self {
				n.BMC, fence = l.AddBMC(t, len(r.nodes), n.Host), ", fence: [{level: 1, device: bmc-"+n.Name+"}]"
				devices += n.BMC.DeviceYAML("bmc-"+n.Name) + "\n"
			}
			hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s]%s}\n", n.Name, site+1, n.Host.IP(), fence)
			members += fmt.Sprintf("{name: %s, host: %[1]s}, ", n.Name)
		}
	}
	if v.self {
		v.policy += "fencing: self, self_fencing: software"
	}
	r.Apply(t, fmt.Sprintf("sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n%sdevices:\n%sclusters: [{name: shop, kind: lease, ttl: 10s, members: [%s], %s}]\n",
		hosts, devices, members, v.policy))
	for _, n := range r.nodes {
		r.boot(t, n, v)
	}
	return r, r.waitRuns(t, r.nodes...)
}

// boot starts everything on a node, with a CIB that is there already.
func (r *rig) boot(t *testing.T, n *node, v variant) {
	dir := r.Lab.DataDir()
	group := strings.NewReplacer(
		`<primitive id="shop-service" class="systemd" type="shop"/>`, `<primitive id="svc" class="ocf" provider="lab" type="writer"><instance_attributes id="svc-p"><nvpair id="svc-f" name="file" value="`+dir+`/written"/></instance_attributes></primitive>`,
		`<nvpair id="shop-lease-name"`, `<nvpair id="state" name="state_dir" value="/run/agent"/><nvpair id="shop-lease-name"`,
	).Replace(lab.ReadExample(t, "pacemaker-tickets/group.xml"))
	constraints, ticket := "<constraints/>", ""
	if len(v.sites) > 1 || v.stonith {
		constraints, ticket = lab.ReadExample(t, "pacemaker-tickets/constraints.xml"), "ticket: shop"
	}
	if v.stonith {
		group += `<primitive id="witness" class="stonith" type="fence_witness"><instance_attributes id="w"><nvpair id="w-u" name="url" value="` + r.URLs() +
			`"/><nvpair id="w-c" name="cluster" value="shop"/></instance_attributes></primitive>`
	}
	cib := lab.WriteFile(t, dir, "cib.xml", fmt.Sprintf(`<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options"><nvpair id="s" name="stonith-enabled" value="%v"/><nvpair id="d" name="dc-deadtime" value="5s"/></cluster_property_set>
</crm_config><nodes/><resources>%s</resources>%s</configuration><status/></cib>`, v.stonith, group, constraints))
	n.sh(t, `mount -t overlay overlay -o lowerdir=`+dir+`/ocf:/usr/lib/ocf/resource.d /usr/lib/ocf/resource.d
install -o hacluster -g haclient -m 600 `+cib+` /var/lib/pacemaker/cib/`)
	n.Host.MustStart(t, lab.Command{Argv: []string{"witness-agent", "run", "--config", lab.WriteFile(t, dir, n.Name+".yaml", fmt.Sprintf(
		"witnesses: [%s]\nstate_dir: /run/agent\nreset: none\nstop_timeout: 15s\nleases: [{name: shop, member: %s, pacemaker: {%s}}]\n", r.URLs(), n.Name, ticket))}})
	n.Host.MustStart(t, lab.Command{Argv: []string{"corosync", "-f"}})
	lab.WaitValue(t, lab.DefaultTimeout, "corosync of "+n.Name, n.Quorum)
	n.Host.MustStart(t, lab.Command{Name: "pacemaker", Argv: []string{"pacemakerd", "-f"}})
}

func (n *node) sh(t *testing.T, script string) string {
	t.Helper()
	return n.Host.Run(t, "sh", "-ec", script)
}

func (n *node) waitSays(t *testing.T, script string, want ...string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return n.Host.TryRun(ctx, "sh", "-c", script) }, want...)
}

func (r *rig) others(but *node) []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return n == but })
}

func (r *rig) written(t *testing.T) []string {
	return strings.Fields(lab.ReadFile(t, r.Lab.DataDir(), "written"))
}

// waitRuns waits until one of some nodes has written ten times from now on, and ends the test unless the service has gone
// there without a write of anybody else in between.
func (r *rig) waitRuns(t *testing.T, any ...*node) (runs *node) {
	t.Helper()
	before := len(r.written(t))
	lab.WaitFor(t, lab.DefaultTimeout, "the service", func() bool {
		since := strings.Join(r.written(t)[before:], " ")
		at := slices.IndexFunc(any, func(n *node) bool { return strings.Count(since, n.Name) >= 10 })
		if at >= 0 {
			runs = any[at]
		}
		return at >= 0
	})
	r.ran = slices.Compact(append(r.ran, runs.Name))
	if got := slices.Compact(r.written(t)); !slices.Equal(got, r.ran) {
		t.Fatalf("the service wrote on %v, want %v", got, r.ran)
	}
	return runs
}

// powerLoss is silent: nobody sees the node's connections being closed.
func (r *rig) powerLoss(t *testing.T, n *node) {
	r.Lab.Isolate(t, n.Host)
	n.Host.KillAll(t)
	if n.BMC != nil {
		n.BMC.SetPower(t, "Off")
	}
}

// waitReady waits until the witnesses would grant the lease to a node.
func (r *rig) waitReady(t *testing.T, n *node) {
	t.Helper()
	pairs.WaitReady(t, r.WitnessCluster, "shop", n.Name)
}
