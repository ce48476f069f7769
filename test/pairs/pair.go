package pairs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/api"
)

// LeaseName is the name of the pair's lease.
const LeaseName = "pair"

// Pair is a service on two hosts, with its witnesses and its client.
type Pair struct {
	Options
	Lab       *lab.Lab
	Witnesses *lab.WitnessCluster
	Members   []*Member
	Client    *Client

	events  []*api.Event   // all of the lease so far
	printed int            // how many of them the last check has seen
	judged  map[int64]bool // rows that a check has found missing
	kept    []int64        // see Loss
	repairs []func()       // They end the current fault. Heal calls each of them once.
}

// Open returns a pair that is whole, and takes writes.
func Open(t testing.TB, o Options) *Pair {
	t.Helper()
	p := Prepare(t, o)
	p.Heal(t)
	return p
}

// Prepare is [Open] up to the start of the agents, which is left to [Pair.Heal].
func Prepare(t testing.TB, o Options) *Pair {
	t.Helper()
	o.TTL, o.WriteInterval = cmp.Or(o.TTL, 4*time.Second), cmp.Or(o.WriteInterval, 50*time.Millisecond)
	l := lab.Open(t)
	p := &Pair{Options: o, Lab: l, Witnesses: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig}), Members: NewMembers(t, l), judged: map[int64]bool{}}
	hosts, devices := "", ""
	for i, m := range p.Members {
		m.BMC = l.AddBMC(t, i+1, m.Host)
		hosts += fmt.Sprintf("- {name: h%d, site: site%[1]d, addresses: [%s], fence: [{level: 1, device: bmc%[1]d}]}\n", i+1, m.Host.IP())
		devices += m.BMC.DeviceYAML(fmt.Sprint("bmc", i+1)) + "\n"
		if o.SmallDisks {
			lab.MountSmallDisk(t, m.Dir)
		}
		if !o.RealClock {
			m.fakeTime(t)
		}
		lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf("witnesses: [%s]\nstate_dir: %s/agent\nreset: none\nleases:\n- name: %s\n  member: %s\n  %s\n",
			p.Witnesses.URLs(), m.Dir, LeaseName, m.Name, o.Service.SetUp(t, m)))
	}
	// A campaign powers a host off more often than the witnesses would allow by default.
	p.Witnesses.Apply(t, fmt.Sprintf(`sites: [{name: site1}, {name: site2}, {name: site3}]
hosts:
%sdevices:
%sclusters:
- {name: %s, kind: lease, ttl: %s, fence_window: 1s, power_on: manual, members: [{name: a, host: h1, port: %d}, {name: b, host: h2, port: %[5]d}], %s}
`, hosts, devices, LeaseName, o.TTL, o.Port, o.ClusterYAML))
	p.Client = NewClient(t, o.Service, o.WriteInterval, p.Members)
	return p
}

// View is what the cases look at of the lease.
type View struct {
	lab.ClusterStatus
	Release *api.Release
	Members []struct {
		Name             string
		IneligibleReason string `json:"ineligible_reason"`
		Fenced, Ready    bool
	}
}

// View asks a quorum of the witnesses.
func (p *Pair) View(ctx context.Context) (View, error) {
	var body struct{ Cluster View }
	err := p.Witnesses.Get(ctx, "/v1/clusters/"+LeaseName+"?consistent=true", &body)
	return body.Cluster, err
}

// Member returns the one of that name, or nil.
func (p *Pair) Member(name string) *Member {
	for _, m := range p.Members {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// CutPower is silent: nobody sees the host's connections being closed. Its BMC says "On" until it is told otherwise, as in the
// other laboratories. After m.BMC.SetPower(t, "Off") the proof takes 20 s more (docs/concepts/fencing.md).
func (p *Pair) CutPower(t testing.TB, m *Member) {
	t.Helper()
	p.Lab.Isolate(t, m.Host)
	m.Host.KillAll(t)
	m.clearFirewall(t)
	m.reboot(t)
}

// clearFirewall removes the rules that the agent has added, because they do not survive a reboot.
func (m *Member) clearFirewall(t testing.TB) { m.Host.Run(t, "nft", "flush", "ruleset") }

// Heal ends all faults and does what an operator would, until the pair is whole: a holder takes writes, and the other member
// could take over. It returns the holder. It mends what it finds, since on a loaded machine a lease may end without a fault.
func (p *Pair) Heal(t testing.TB) *Member {
	t.Helper()
	for _, repair := range p.repairs {
		repair()
	}
	p.repairs = nil
	for _, h := range p.Lab.Hosts() {
		if h.Name()[0] == 'h' || h.Name()[0] == 'w' {
			p.Lab.Heal(t, h)
		}
	}
	for _, n := range p.Witnesses.Nodes {
		if n.Exited() {
			p.Witnesses.Start(t, n)
		}
	}
	for _, m := range p.Members {
		m.Signal(t, syscall.SIGCONT)
	}
	var whole View
	var since time.Time
	return lab.WaitValue(t, lab.DefaultTimeout, "the pair to be whole", func(ctx context.Context) (*Member, error) {
		v, err := p.View(ctx)
		if err != nil {
			return nil, err
		}
		holder := p.Member(v.Primary)
		for _, seen := range v.Members {
			err = errors.Join(err, p.mend(ctx, t, p.Member(seen.Name), holder, seen.Fenced, seen.IneligibleReason), lab.ErrorUnless(seen.Ready && holder != nil, v))
		}
		if err != nil || whole.Epoch != v.Epoch {
			whole, since = v, time.Now()
		}
		return holder, cmp.Or(err, p.Client.CheckAckedSince(since, v.Primary))
	})
}

// mend takes one step to bring a member back, and says which.
func (p *Pair) mend(ctx context.Context, t testing.TB, m, holder *Member, fenced bool, why string) error {
	forking, forks := p.Service.(DivergingService)
	power := m.BMC.Power(t)
	_, notPoweredOff := m.BMC.OffSince(time.Now().Add(-p.TTL))
	wasJustPoweredOff := power == "Off" && notPoweredOff == nil
	switch {
	case !fenced && (power == "PoweringOff" || wasJustPoweredOff):
		// A host of this lab boots at once. If it answered while its power-off is being confirmed, the
		// witnesses would conclude that the BMC belongs to another machine.
		return errors.New(m.Name + " is being fenced")
	case fenced || power == "Off":
		m.Host.KillAll(t) // an agent that was started as the power went
		m.clearFirewall(t)
		if !fenced {
			m.BMC.SetPower(t, "On")
		} else if _, err := p.Witnesses.TryCtl(ctx, "fence", "on", m.Host.Name(), "--by", "anna", "--reason", "repaired"); err != nil {
			return err
		}
		m.reboot(t)
	case m.Agent == nil || m.Agent.Exited():
	case forks && holder == m.Peer && forking.NeedsRebuild(why):
		had, err := m.rows(ctx, p.Service)
		has, herr := holder.rows(ctx, p.Service)
		if err != nil || herr != nil || len(missing(had, has)) == 0 && time.Since(m.rebuilt) < 3*p.TTL { // or its last word before a rebuild
			return errors.Join(err, herr, errors.New(why))
		}
		p.kept = append(p.kept, missing(had, has)...)
		m.Agent.Stop(t)
		m.Host.KillAll(t)
		forking.Rebuild(t, m, holder)
		m.Host.KillAll(t)
		m.rebuilt = time.Now()
	default:
		return nil
	}
	m.StartAgent(t)
	return errors.New("the agent of " + m.Name + " has just been started")
}
