//go:build integration

package storage

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// ttl leaves an emulated head 3 s to step down before its guard strikes.
const ttl = "20s"

// startAgent is what its unit does.
const startAgent = "setsid witness-agent run >/dev/console 2>&1 &\n"

// pair is two heads with the lease "store", its witnesses and power control.
type pair struct {
	t         *testing.T
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	heads     []*guest
	bmc       map[*guest]*lab.BMC
}

// newPair declares the lease with more of its settings. The heads are off, and their agents will run the script with that file.
func newPair(t *testing.T, settings, policy string) *pair {
	l := lab.Open(t)
	p := &pair{t: t, lab: l, witnesses: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig}), bmc: map[*guest]*lab.BMC{}}
	hosts, devices := "", ""
	for i, name := range []string{"a", "b"} {
		g := newGuest(t, l, name, i+1)
		p.heads, p.bmc[g] = append(p.heads, g), l.AddBMC(t, i+1, g.Host)
		hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc%[2]d}]}\n", name, i+1, g.IP())
		devices += p.bmc[g].DeviceYAML(fmt.Sprint("bmc", i+1)) + "\n"
		g.files["/etc/quorate/agent.yaml"] = fmt.Sprintf("witnesses: [%s]\nleases:\n- {name: store, member: %s, script: {command: [%s/head, %s]}}\n", p.witnesses.URLs(), name, shipped, settings)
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

// onDRBD returns a pair that is whole. format makes the first content of /dev/drbd0.
func onDRBD(t *testing.T, settings, format string, files map[string]string) *pair {
	p := newPair(t, settings, "ttl: "+ttl)
	for _, g := range p.heads {
		for path, text := range files {
			g.files[path] = text
		}
		g.files["/etc/drbd.conf"] = "global { usage-count no; }\ninclude \"" + shipped + "/drbd-8.4.res\";\n"
		g.files["/etc/rc"] = "modprobe drbd\n"
		g.powerOn()
	}
	for _, g := range p.heads {
		g.wait("true")
		g.sh("drbdadm create-md r0; drbdadm up r0")
	}
	p.heads[0].wait("drbdadm dstate r0", "Inconsistent/Inconsistent")
	p.heads[0].sh("drbdadm -- --clear-bitmap new-current-uuid r0")
	p.heads[0].wait("drbdadm primary r0")
	p.heads[0].sh(format)
	p.heads[0].wait("drbdadm secondary r0")
	p.enableAgents()
	return p
}

func (p *pair) enableAgents() {
	for _, g := range p.heads {
		g.files["/etc/rc"] += startAgent
		g.sh(startAgent)
	}
}

type view struct {
	Holder       string `json:"primary"`
	Epoch        uint64
	PendingFence *struct{} `json:"pending_fence"`
	Members      []struct {
		Name          string
		Unfit         string `json:"ineligible_reason"`
		Fenced, Ready bool
	}
}

func (p *pair) view(ctx context.Context) (view, error) {
	var body struct{ Cluster view }
	err := p.witnesses.Get(ctx, "/v1/clusters/store?consistent=true", &body)
	return body.Cluster, err
}

func (p *pair) head(name string) *guest {
	return map[string]*guest{"a": p.heads[0], "b": p.heads[1]}[name]
}

func (p *pair) other(g *guest) *guest { return p.heads[2-g.n] }

// powerLoss is silent, and the BMC lives on.
func (p *pair) powerLoss(g *guest) {
	g.KillAll(p.t)
	<-g.qemu.Done()
}

// serving waits until the witnesses know a holder that serves.
func (p *pair) serving(g *guest) {
	p.t.Helper()
	until(p.t, g.Name()+" to serve", func(ctx context.Context) error {
		return p.witnesses.Get(ctx, "/v1/clusters/store/role/primary/"+g.Name(), nil)
	})
}

// heal mends all cables and powers on what is off, until one head serves and the other could take over. On a loaded machine a
// lease may end without a fault, so it goes by what it finds.
func (p *pair) heal() (holder *guest, epoch uint64) {
	p.t.Helper()
	for _, g := range p.heads {
		p.lab.Heal(p.t, g.Host)
	}
	until(p.t, "the pair to be whole", func(ctx context.Context) error {
		v, err := p.view(ctx)
		if err != nil {
			return err
		}
		for i, m := range v.Members {
			g, bmc := p.heads[i], p.bmc[p.heads[i]]
			if m.Fenced {
				_, _ = p.witnesses.TryCtl(ctx, "fence", "on", g.Name(), "--by", "anna", "--reason", "repaired") // or at the next turn
			} else if bmc.Power(p.t) == "Off" {
				bmc.SetPower(p.t, "On")
			} else if g.isOff() {
				g.powerOn()
			}
			err = errors.Join(err, lab.ErrorUnless(m.Ready && !g.isOff(), v))
		}
		holder, epoch = p.head(v.Holder), v.Epoch
		return errors.Join(err, lab.ErrorUnless(holder != nil && v.PendingFence == nil, v), p.witnesses.Get(ctx, "/v1/clusters/store/role/primary/"+v.Holder, nil))
	})
	return holder, epoch
}
