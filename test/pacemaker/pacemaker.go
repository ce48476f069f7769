package pacemaker

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// StartPacemaker starts Pacemaker on every node and waits until all nodes are online. It then
// configures fence_witness as in docs/guides/pacemaker.md, and a dummy service named svc. urls is
// the comma-separated list of the witnesses' URLs.
func (c *Cluster) StartPacemaker(t testing.TB, urls string) {
	t.Helper()
	online := ""
	for _, n := range c.Nodes {
		n.Host.MustStart(t, lab.Command{Name: "pacemaker", Argv: []string{"pacemakerd", "-f"}})
		online += n.Name + " "
	}
	c.Nodes[0].waitOutput(t, "crm_mon -1", "partition with quorum", "Online: [ "+online+"]")
	c.Nodes[0].runShell(t, fmt.Sprintf(`set -e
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
  <operations><op id="svc-mon" name="monitor" interval="10s" timeout="20s"/></operations></primitive>'`,
		urls, clusterName))
}

// WaitService waits until Pacemaker on this node reports that the service svc runs on a node whose
// name starts with nodePrefix. It returns that report.
func (n *Node) WaitService(t testing.TB, nodePrefix string) string {
	t.Helper()
	return strings.TrimSpace(n.waitOutput(t, "crm_resource --resource svc --locate", "is running on: "+nodePrefix))
}

// waitOutput waits until a script succeeds on the node and prints all texts in want. It returns the
// output.
func (n *Node) waitOutput(t testing.TB, script string, want ...string) string {
	t.Helper()
	return lab.WaitText(t, waitTimeout, func(ctx context.Context) (string, error) { return n.tryShell(ctx, script) },
		want...)
}

// Run runs a shell script on the node and returns its output. It ends the test if any command of
// the script fails.
func (n *Node) Run(t testing.TB, script string) string {
	t.Helper()
	return n.runShell(t, "set -e\n"+script)
}

// runShell runs a shell script on the node and returns its output. It ends the test if the script
// exits with an error.
func (n *Node) runShell(t testing.TB, script string) string {
	t.Helper()
	return n.Host.Run(t, "sh", "-c", script)
}

// tryShell runs a shell script on the node, and returns its output and error.
func (n *Node) tryShell(ctx context.Context, script string) (string, error) {
	return n.Host.TryRun(ctx, "sh", "-c", script)
}
