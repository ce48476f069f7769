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

	manifest      string         // manifest is the configuration of the witnesses, in YAML.
	events        []*api.Event   // events holds the cluster's promotion and data loss events so far.
	checkedEvents int            // checkedEvents is how many of the events the previous check has seen.
	knownMissing  map[int64]bool // knownMissing holds the rows that a check has found missing.
	divergedRows  []int64        // divergedRows collects [Loss.Diverged] until the next check.
	repairs       []func()       // repairs end the current fault. Heal calls each of them once.
}

// Open starts a pair, and returns when its primary accepts writes and its replica could take over.
func Open(t testing.TB, o Options) *Pair {
	t.Helper()
	p := Prepare(t, o)
	p.Heal(t)
	return p
}

// Prepare sets up the witnesses, the hosts and the client like [Open], but leaves the start of the
// agents to [Pair.Heal].
func Prepare(t testing.TB, o Options) *Pair {
	t.Helper()
	o.TTL = cmp.Or(o.TTL, 4*time.Second)
	o.WriteInterval = cmp.Or(o.WriteInterval, 50*time.Millisecond)
	l := lab.Open(t)
	p := &Pair{
		Options:      o,
		Lab:          l,
		Witnesses:    l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + o.WitnessConfig}),
		Members:      NewMembers(t, l),
		knownMissing: map[int64]bool{},
	}
	hosts, devices := "", ""
	for i, m := range p.Members {
		m.BMC = l.AddBMC(t, i+1, m.Host)
		hosts += fmt.Sprintf("- {name: h%d, site: site%[1]d, addresses: [%s], fence: [{level: 1, device: bmc%[1]d}]}\n",
			i+1, m.Host.IP())
		devices += m.BMC.DeviceYAML(fmt.Sprint("bmc", i+1)) + "\n"
		if o.SmallDisks {
			lab.MountSmallDisk(t, m.Dir)
		}
		if !o.RealClock {
			m.enableFakeTime(t)
		}
		lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nstate_dir: %s/agent\nreset: none\nleases:\n- name: %s\n  member: %s\n  %s\n",
			p.Witnesses.URLs(), m.Dir, LeaseName, m.Name, o.Service.SetUp(t, m),
		))
	}
	// A campaign powers a host off more often than the witnesses would allow by default.
	p.manifest = fmt.Sprintf(`sites: [{name: site1}, {name: site2}, {name: site3}]
hosts:
%sdevices:
%sclusters:
- {name: %s, kind: lease, ttl: %s, fence_window: 1s, power_on: %s,
   members: [{name: a, host: h1, port: %d}, {name: b, host: h2, port: %[6]d}], %s}
`, hosts, devices, LeaseName, o.TTL, cmp.Or(o.PowerOn, "manual"), o.Port, o.ClusterYAML)
	p.Witnesses.Apply(t, p.manifest)
	p.Client = NewClient(t, o.Service, o.WriteInterval, p.Members)
	return p
}

// View is the part of the cluster's status that the tests use.
type View struct {
	lab.ClusterStatus
	Release *api.Release
	Members []struct {
		Name             string
		IneligibleReason string `json:"ineligible_reason"`
		Fenced, Ready    bool
	}
}

// View returns the cluster's status from a consistent read, which requires a quorum of the
// witnesses.
func (p *Pair) View(ctx context.Context) (View, error) {
	var body struct{ Cluster View }
	err := p.Witnesses.Get(ctx, "/v1/clusters/"+LeaseName+"?consistent=true", &body)
	return body.Cluster, err
}

// Member returns the member with the given name, or nil.
func (p *Pair) Member(name string) *Member {
	for _, m := range p.Members {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// CutPower simulates a power loss of the member's host. The host is isolated first, so that no peer
// sees its connections close. As in the other test environments, the BMC reports "On" until it is
// told otherwise. After m.BMC.SetPower(t, "Off"), confirming the power-off takes 20 s longer
// (docs/concepts/fencing.md).
func (p *Pair) CutPower(t testing.TB, m *Member) {
	t.Helper()
	p.Lab.Isolate(t, m.Host)
	m.Host.KillAll(t)
	m.clearFirewall(t)
	m.SimulateReboot(t)
}

// clearFirewall removes the rules that the agent has added, because they do not survive a reboot.
func (m *Member) clearFirewall(t testing.TB) { m.Host.Run(t, "nft", "flush", "ruleset") }

// Heal ends all faults, and does what an operator would until the pair is healthy: the primary
// accepts writes, and the other member could take over. It returns the primary. Heal repairs
// whatever it finds, because on a busy machine a lease may expire without any injected fault.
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
	// A write counts only if it started after the last failed check and the last promotion.
	var baseline View
	var since time.Time
	return lab.WaitValue(t, lab.DefaultTimeout, "the pair to be whole", func(ctx context.Context) (*Member, error) {
		view, err := p.View(ctx)
		if err != nil {
			return nil, err
		}
		primary := p.Member(view.Primary)
		for _, seen := range view.Members {
			repairErr := p.repairMember(ctx, t, p.Member(seen.Name), primary, seen.Fenced, seen.IneligibleReason)
			notReadyErr := lab.ErrorUnless(seen.Ready && primary != nil, view)
			err = errors.Join(err, repairErr, notReadyErr)
		}
		if err != nil || baseline.Epoch != view.Epoch {
			baseline = view
			since = time.Now()
		}
		if err != nil {
			return primary, err
		}
		return primary, p.Client.CheckAckedSince(since, view.Primary)
	})
}

// repairMember takes the next step to bring member m back: it powers the host on, restarts the
// agent, or rebuilds diverged data. fenced and ineligibleReason are what the witnesses report about
// m, and primary may be nil. It returns nil if there is nothing to do. Otherwise its error
// describes the step or the obstacle, and the caller must check again.
func (p *Pair) repairMember(
	ctx context.Context, t testing.TB, m, primary *Member, fenced bool, ineligibleReason string,
) error {
	diverging, canDiverge := p.Service.(DivergingService)
	power := m.BMC.Power(t)
	_, notPoweredOff := m.BMC.OffSince(time.Now().Add(-p.TTL))
	wasJustPoweredOff := power == "Off" && notPoweredOff == nil
	switch {
	case !fenced && (power == "PoweringOff" || wasJustPoweredOff):
		// A test host boots instantly. If it responded while its power-off is being confirmed, the
		// witnesses would conclude that the BMC belongs to another machine.
		return errors.New(m.Name + " is being fenced")
	case fenced || power == "Off":
		m.Host.KillAll(t) // An agent may have been started just as the power went off.
		m.clearFirewall(t)
		if !fenced {
			m.BMC.SetPower(t, "On")
		} else {
			_, err := p.Witnesses.TryCtl(ctx, "fence", "on", m.Host.Name(), "--by", "anna", "--reason", "repaired")
			if err != nil {
				return err
			}
		}
		m.SimulateReboot(t)
	case m.Agent == nil || m.Agent.Exited(): // Only the agent needs to be started.
	case canDiverge && primary == m.Peer && diverging.NeedsRebuild(ineligibleReason):
		memberRows, err := m.readRowSet(ctx, p.Service)
		primaryRows, primaryErr := primary.readRowSet(ctx, p.Service)
		diverged := missingRows(memberRows, primaryRows)
		// Shortly after a rebuild, the reason may still be the member's last report from before it.
		isStaleReason := len(diverged) == 0 && time.Since(m.rebuiltAt) < 3*p.TTL
		if err != nil || primaryErr != nil || isStaleReason {
			return errors.Join(err, primaryErr, errors.New(ineligibleReason))
		}
		p.divergedRows = append(p.divergedRows, diverged...)
		m.Agent.Stop(t)
		m.Host.KillAll(t)
		diverging.Rebuild(t, m, primary)
		m.Host.KillAll(t)
		m.rebuiltAt = time.Now()
	default:
		return nil
	}
	m.StartAgent(t)
	return errors.New("the agent of " + m.Name + " has just been started")
}
