package pacemaker

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// StartPacemaker starts Pacemaker on every node, waits until all are online, and sets it up with fence_witness and a
// service, as docs/guides/pacemaker.md has it.
func (c *Cluster) StartPacemaker(t testing.TB, urls string) {
	t.Helper()
	online := ""
	for _, n := range c.Nodes {
		n.Host.MustStart(t, lab.Command{Name: "pacemaker", Argv: []string{"pacemakerd", "-f"}})
		online += n.Name + " "
	}
	c.Nodes[0].waitSays(t, "crm_mon -1", "partition with quorum", "Online: [ "+online+"]")
	c.Nodes[0].run(t, fmt.Sprintf(`set -e
crm_attribute -t crm_config -n stonith-enabled -v true
crm_attribute -t crm_config -n stonith-timeout -v 60s
crm_attribute -t crm_config -n no-quorum-policy -v stop
crm_attribute -t crm_config -n cluster-recheck-interval -v 60s
cibadmin -o resources -C -X '<primitive id="witness" class="stonith" type="fence_witness">
  <meta_attributes id="witness-meta"><nvpair id="witness-failure" name="failure-timeout" value="60s"/></meta_attributes>
  <instance_attributes id="witness-ia">
    <nvpair id="witness-url" name="url" value="%s"/>
    <nvpair id="witness-cluster" name="cluster" value="%s"/></instance_attributes>
  <operations><op id="witness-mon" name="monitor" interval="30s" timeout="20s"/></operations></primitive>'
cibadmin -o resources -C -X '<primitive id="svc" class="ocf" provider="pacemaker" type="Dummy">
  <operations><op id="svc-mon" name="monitor" interval="10s" timeout="20s"/></operations></primitive>'`, urls, clusterName))
}

// WaitService waits until Pacemaker on a node says that the service runs, on a node whose name begins so, and returns what it says.
func (n *Node) WaitService(t testing.TB, on string) string {
	t.Helper()
	return strings.TrimSpace(n.waitSays(t, "crm_resource --resource svc --locate", "is running on: "+on))
}

// waitSays waits until a script succeeds on a node and says all of that.
func (n *Node) waitSays(t testing.TB, script string, want ...string) string {
	t.Helper()
	return lab.WaitText(t, bound, func(ctx context.Context) (string, error) { return n.sh(ctx, script) }, want...)
}

// Run runs a script on a node, all of which has to succeed.
func (n *Node) Run(t testing.TB, script string) string {
	t.Helper()
	return n.run(t, "set -e\n"+script)
}

// run is sh for what has to succeed.
func (n *Node) run(t testing.TB, script string) string {
	t.Helper()
	return n.Host.Run(t, "sh", "-c", script)
}

// sh runs a script on a node.
func (n *Node) sh(ctx context.Context, script string) (string, error) {
	return n.Host.TryRun(ctx, "sh", "-c", script)
}
