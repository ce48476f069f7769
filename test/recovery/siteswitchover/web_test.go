//go:build integration

package siteswitchover

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/test/probe"
)

const (
	webCluster = "labcluster"
	floatingIP = "10.77.0.100"
)

// pacemakerPair is two Pacemaker nodes, n1 at the first site and n2 at the second, with a service
// on a floating IP address.
type pacemakerPair struct {
	*pacemaker.Cluster
	witnesses *lab.WitnessCluster
	dir       string
	agents    [2]*lab.Process
}

// newPair prepares the two nodes, each with a BMC, the fence agent and the resource agent
// testdata/Web. It does not start Pacemaker.
func newPair(t *testing.T, w *lab.WitnessCluster) *pacemakerPair {
	p := &pacemakerPair{witnesses: w, dir: filepath.Join(w.Lab.DataDir(), "web")}
	w.Client.Run(t, "install", "-D", "-t", p.dir+"/sbin", lab.Build(t, "cmd/fence_witness"))
	w.Client.Run(t, "install", "-D", "-t", p.dir+"/ocf/lab",
		lab.ModuleRoot(t)+"/test/recovery/siteswitchover/testdata/Web")
	p.Cluster = pacemaker.NewCluster(t, w.Lab, pacemaker.Settings{
		Nodes:            2,
		QdeviceAddresses: lab.Map(w.Hosts(), (*lab.Host).IP),
		FenceAgentDir:    p.dir + "/sbin",
	})
	for _, n := range p.Nodes {
		n.BMC = w.Lab.AddBMC(t, n.ID, n.Host)
		n.Run(t, "mount -t overlay overlay -o lowerdir="+p.dir+"/ocf:/usr/lib/ocf/resource.d /usr/lib/ocf/resource.d")
	}
	return p
}

// buildManifest returns the configuration of the pair's hosts, fence devices and cluster.
func (p *pacemakerPair) buildManifest(dependsOn string) (m manifest) {
	for i, n := range p.Nodes {
		m.addHost(n.Host, sites[i], n.BMC)
	}
	m.clusters = "- {name: labcluster, kind: corosync, fencing: on-request, depends_on: [" + dependsOn +
		"], members: [{name: n1, host: n1, node_id: 1}, {name: n2, host: n2, node_id: 2}]}\n"
	return m
}

// startService starts corosync and Pacemaker, creates the web service, and waits until it runs on
// n1.
func (p *pacemakerPair) startService(t *testing.T) {
	p.Start(t, p.Nodes...)
	p.StartPacemaker(t, p.witnesses.URLs())
	p.Nodes[0].Run(t, fmt.Sprintf(`crm_attribute -t rsc_defaults -n resource-stickiness -v 100
cibadmin -o constraints -C -X '<rsc_location id="home" rsc="svc" node="n1" score="10"/>'
cibadmin -M -c -X '<configuration><resources><group id="web">
  <primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a"><nvpair id="ip" name="ip" value="%s"/>
    <nvpair id="bg" name="arp_bg" value="true"/></instance_attributes></primitive>
  <primitive id="server" class="ocf" provider="lab" type="Web"><instance_attributes id="s"><nvpair id="starts" name="starts" value="%s/starts"/></instance_attributes></primitive>
</group></resources><constraints><rsc_location id="north" rsc="web" node="n1" score="10"/></constraints></configuration>' -o configuration`,
		floatingIP, p.dir))
	p.waitUntilServedBy(t, "n1")
}

func (p *pacemakerPair) waitUntilServedBy(t *testing.T, node string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, p.queryServingNode, node)
}

// queryServingNode connects to the floating address, and returns the name of the node that
// responds.
func (p *pacemakerPair) queryServingNode(ctx context.Context) (string, error) {
	// The timeout is short, because a connection to an unassigned address hangs instead of being
	// refused.
	dialCtx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	conn, err := p.witnesses.Client.DialTCP(dialCtx, floatingIP+":80")
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	name, err := io.ReadAll(conn)
	return string(name), err
}

// startClient polls the service until stop is called. The function acked returns the responses so
// far.
func (p *pacemakerPair) startClient(t *testing.T) (acked func() []probe.Ack, stop func()) {
	var mu sync.Mutex
	var acks []probe.Ack
	stop = must.Run(t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(writeInterval) {
			if node, err := p.queryServingNode(ctx); err == nil && node != "" {
				mu.Lock()
				acks = append(acks, probe.Ack{Node: node, At: time.Now()})
				mu.Unlock()
			}
		}
		return nil
	})
	acked = func() []probe.Ack {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(acks)
	}
	return acked, stop
}

// startAgent starts witness-agent on node i, which may then move the given Pacemaker resources. The
// agent's command "warm" appends its key to the file "warmed" and takes half a second.
func (p *pacemakerPair) startAgent(t *testing.T, i int, token, resources string) {
	n := p.Nodes[i]
	dir := filepath.Join(p.dir, n.Name)
	config := lab.WriteFile(t, dir, "agent.yaml", fmt.Sprintf(`witnesses: [%s]
token_file: %s
state_dir: %s
tasks:
- cluster: labcluster
  pacemaker: {resources: [%s]}
  commands:
    warm: [/bin/sh, -c, 'echo $QUORATE_KEY >>%s/warmed; sleep 0.5']
`, p.witnesses.URLs(), lab.WriteFile(t, dir, "token", token), dir, resources, p.dir))
	p.agents[i] = n.Host.MustStart(t, lab.Command{
		Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", config},
	})
}

// readLines returns the one-word lines of a file that the nodes write, or none if the file does not
// exist.
func (p *pacemakerPair) readLines(name string) []string {
	raw, _ := os.ReadFile(filepath.Join(p.dir, name))
	return strings.Fields(string(raw))
}

// readConstraints returns the constraints section of Pacemaker's configuration as XML.
func (p *pacemakerPair) readConstraints(t *testing.T) string {
	return p.Nodes[1].Run(t, "cibadmin -Q -o constraints")
}
