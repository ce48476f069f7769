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
	web      = "labcluster"
	floating = "10.77.0.100"
)

// pair is two nodes with Pacemaker, n1 in the north and n2 in the south, and a service on a floating address.
type pair struct {
	*pacemaker.Cluster
	w      *lab.WitnessCluster
	dir    string
	agents [2]*lab.Process
}

func newPair(t *testing.T, w *lab.WitnessCluster) *pair {
	p := &pair{w: w, dir: filepath.Join(w.Lab.DataDir(), "web")}
	w.Client.Run(t, "install", "-D", "-t", p.dir+"/sbin", lab.Build(t, "cmd/fence_witness"))
	w.Client.Run(t, "install", "-D", "-t", p.dir+"/ocf/lab", lab.ModuleRoot(t)+"/test/recovery/siteswitchover/testdata/Web")
	p.Cluster = pacemaker.NewCluster(t, w.Lab, pacemaker.Settings{Nodes: 2, QdeviceAddresses: lab.Map(w.Hosts(), (*lab.Host).IP), FenceAgentDir: p.dir + "/sbin"})
	for _, n := range p.Nodes {
		n.BMC = w.Lab.AddBMC(t, n.ID, n.Host)
		n.Run(t, "mount -t overlay overlay -o lowerdir="+p.dir+"/ocf:/usr/lib/ocf/resource.d /usr/lib/ocf/resource.d")
	}
	return p
}

// declared returns its part of a manifest.
func (p *pair) declared(dependsOn string) (m manifest) {
	for i, n := range p.Nodes {
		m.host(n.Host, sites[i], n.BMC)
	}
	m.clusters = "- {name: labcluster, kind: corosync, fencing: on-request, depends_on: [" + dependsOn + "], members: [{name: n1, host: n1, node_id: 1}, {name: n2, host: n2, node_id: 2}]}\n"
	return m
}

// start returns when the service runs on n1.
func (p *pair) start(t *testing.T) {
	p.Start(t, p.Nodes...)
	p.StartPacemaker(t, p.w.URLs())
	p.Nodes[0].Run(t, fmt.Sprintf(`crm_attribute -t rsc_defaults -n resource-stickiness -v 100
cibadmin -o constraints -C -X '<rsc_location id="home" rsc="svc" node="n1" score="10"/>'
cibadmin -M -c -X '<configuration><resources><group id="web">
  <primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a"><nvpair id="ip" name="ip" value="%s"/>
    <nvpair id="bg" name="arp_bg" value="true"/></instance_attributes></primitive>
  <primitive id="server" class="ocf" provider="lab" type="Web"><instance_attributes id="s"><nvpair id="starts" name="starts" value="%s/starts"/></instance_attributes></primitive>
</group></resources><constraints><rsc_location id="north" rsc="web" node="n1" score="10"/></constraints></configuration>' -o configuration`, floating, p.dir))
	p.waitOn(t, "n1")
}

func (p *pair) waitOn(t *testing.T, node string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, p.ask, node)
}

// ask returns the node that serves.
func (p *pair) ask(ctx context.Context) (string, error) {
	dial, cancel := context.WithTimeout(ctx, 100*time.Millisecond) // an address that nobody has refuses nothing
	defer cancel()
	conn, err := p.w.Client.DialTCP(dial, floating+":80")
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	name, err := io.ReadAll(conn)
	return string(name), err
}

// client asks until it is stopped, and returns what was answered.
func (p *pair) client(t *testing.T) (acked func() []probe.Ack, stop func()) {
	var mu sync.Mutex
	var all []probe.Ack
	stop = must.Run(t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(every) {
			if node, err := p.ask(ctx); err == nil && node != "" {
				mu.Lock()
				all = append(all, probe.Ack{Node: node, At: time.Now()})
				mu.Unlock()
			}
		}
		return nil
	})
	return func() []probe.Ack { mu.Lock(); defer mu.Unlock(); return slices.Clone(all) }, stop
}

// agent starts witness-agent on a node. Its command warm lasts a moment, or while the file `hold` is there.
func (p *pair) agent(t *testing.T, i int, token, resources string) {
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
`, p.w.URLs(), lab.WriteFile(t, dir, "token", token), dir, resources, p.dir))
	p.agents[i] = n.Host.MustStart(t, lab.Command{Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", config}})
}

// lines returns those of a file that the nodes write.
func (p *pair) lines(name string) []string {
	raw, _ := os.ReadFile(filepath.Join(p.dir, name))
	return strings.Fields(string(raw))
}

func (p *pair) constraints(t *testing.T) string {
	return p.Nodes[1].Run(t, "cibadmin -Q -o constraints")
}
