//go:build integration

package storage

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// ttl gives an emulated head 3 s to step down before self-fencing resets it.
const ttl = "20s"

// startAgentScript starts the agent, as its systemd unit would.
const startAgentScript = "setsid witness-agent run >/dev/console 2>&1 &\n"

// pair is two heads (storage servers) that share the lease "store", with their witnesses and BMCs.
type pair struct {
	t         *testing.T
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	heads     []*guest
	bmc       map[*guest]*lab.BMC
}

// newPair creates two heads, which are still powered off, and configures their lease. settings is
// the path of the file that the agents pass to the head script. policy is additional YAML for the
// lease.
func newPair(t *testing.T, settings, policy string) *pair {
	l := lab.Open(t)
	p := &pair{
		t:         t,
		lab:       l,
		witnesses: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig}),
		bmc:       map[*guest]*lab.BMC{},
	}
	hosts, devices := "", ""
	for i, name := range []string{"a", "b"} {
		g := newGuest(t, l, name, i+1)
		p.heads = append(p.heads, g)
		p.bmc[g] = l.AddBMC(t, i+1, g.Host)
		hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc%[2]d}]}\n",
			name, i+1, g.IP())
		devices += p.bmc[g].DeviceYAML(fmt.Sprint("bmc", i+1)) + "\n"
		g.files["/etc/quorate/agent.yaml"] = fmt.Sprintf(
			"witnesses: [%s]\nleases:\n- {name: store, member: %s, script: {command: [%s/head, %s]}}\n",
			p.witnesses.URLs(), name, installedDir, settings,
		)
	}
	// A campaign powers a host off more often than the witnesses would allow by default.
	p.witnesses.Apply(t, fmt.Sprintf(`sites: [{name: site1}, {name: site2}, {name: site3}]
hosts:
%sdevices:
%sclusters:
- {name: store, kind: lease, fence_window: 1s, members: [{name: a, host: a}, {name: b, host: b}], %s}
`, hosts, devices, policy))
	return p
}

// newDRBDPair returns a running pair with a synchronized DRBD device and started agents. format is
// the script that creates the initial content of /dev/drbd0. files are added to both heads.
func newDRBDPair(t *testing.T, settings, format string, files map[string]string) *pair {
	p := newPair(t, settings, "ttl: "+ttl)
	for _, g := range p.heads {
		for path, text := range files {
			g.files[path] = text
		}
		g.files["/etc/drbd.conf"] = "global { usage-count no; }\ninclude \"" + installedDir + "/drbd-8.4.res\";\n"
		g.files["/etc/rc"] = "modprobe drbd\n"
		g.powerOn()
	}
	for _, g := range p.heads {
		g.waitForOutput("true")
		g.runScript("drbdadm create-md r0; drbdadm up r0")
	}
	p.heads[0].waitForOutput("drbdadm dstate r0", "Inconsistent/Inconsistent")
	p.heads[0].runScript("drbdadm -- --clear-bitmap new-current-uuid r0")
	p.heads[0].waitForOutput("drbdadm primary r0")
	p.heads[0].runScript(format)
	p.heads[0].waitForOutput("drbdadm secondary r0")
	p.enableAgents()
	return p
}

// enableAgents starts the agent on both heads, now and at every later boot.
func (p *pair) enableAgents() {
	for _, g := range p.heads {
		g.files["/etc/rc"] += startAgentScript
		g.runScript(startAgentScript)
	}
}

// clusterView is the part of the witnesses' cluster status that these tests use.
type clusterView struct {
	Holder       string `json:"primary"`
	Epoch        uint64
	PendingFence *struct{} `json:"pending_fence"`
	Members      []struct {
		Name          string
		Unfit         string `json:"ineligible_reason"`
		Fenced, Ready bool
	}
}

func (p *pair) getView(ctx context.Context) (clusterView, error) {
	var body struct{ Cluster clusterView }
	err := p.witnesses.Get(ctx, "/v1/clusters/store?consistent=true", &body)
	return body.Cluster, err
}

func (p *pair) headNamed(name string) *guest {
	return map[string]*guest{"a": p.heads[0], "b": p.heads[1]}[name]
}

func (p *pair) peerOf(g *guest) *guest { return p.heads[2-g.number] }

// cutPower kills the guest without closing its connections. Its BMC keeps running.
func (p *pair) cutPower(g *guest) {
	g.KillAll(p.t)
	<-g.qemu.Done()
}

// waitUntilServing waits until the witnesses report the guest as the serving primary.
func (p *pair) waitUntilServing(g *guest) {
	p.t.Helper()
	waitUntil(p.t, g.Name()+" to serve", func(ctx context.Context) error {
		return p.witnesses.Get(ctx, "/v1/clusters/store/role/primary/"+g.Name(), nil)
	})
}

// restoreHealth repairs all network links and powers on every head that is off, until one head
// serves and the other could take over. It returns the primary and the epoch (the number of
// promotions). It acts on the state that it observes, because on a loaded machine a lease may
// expire without any fault.
func (p *pair) restoreHealth() (holder *guest, epoch uint64) {
	p.t.Helper()
	for _, g := range p.heads {
		p.lab.Heal(p.t, g.Host)
	}
	waitUntil(p.t, "the pair to be whole", func(ctx context.Context) error {
		view, err := p.getView(ctx)
		if err != nil {
			return err
		}
		for i, member := range view.Members {
			g, bmc := p.heads[i], p.bmc[p.heads[i]]
			if member.Fenced {
				// A failure is retried at the next poll.
				_, _ = p.witnesses.TryCtl(ctx, "fence", "on", g.Name(), "--by", "anna", "--reason", "repaired")
			} else if bmc.Power(p.t) == "Off" {
				bmc.SetPower(p.t, "On")
			} else if g.isOff() {
				g.powerOn()
			}
			err = errors.Join(err, lab.ErrorUnless(member.Ready && !g.isOff(), view))
		}
		holder = p.headNamed(view.Holder)
		epoch = view.Epoch
		primaryErr := lab.ErrorUnless(holder != nil && view.PendingFence == nil, view)
		servingErr := p.witnesses.Get(ctx, "/v1/clusters/store/role/primary/"+view.Holder, nil)
		return errors.Join(err, primaryErr, servingErr)
	})
	return holder, epoch
}
