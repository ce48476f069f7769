package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// This file sets up Options.Leases: lease clusters that share hosts at two sites, with recovery
// plans, a freeze and a placement rule.

const (
	homeSite   = "cork"
	remoteSite = "dublin"
	freezeName = "year-end"
	ruleName   = "one-stays"
)

// service holds the real state of one lease cluster, as opposed to what the witnesses believe.
type service struct {
	name        string
	hosts       []*machine
	agents      []*agent // This includes copied and misnamed agents.
	selfFencing api.SelfFencingMethod

	failsafe     bool          // Its agents take part in failsafe mode.
	replyDelay   time.Duration // This delay is added to each failsafe reply.
	guardMayHang bool          // The cluster's safety does not depend on the self-fencing process.
	wrongDevices bool          // See miswireDevices.

	// The following fields track the committed configuration and the effects of plans.
	frozen bool
	// underRule is true if a rule requires that one of these services stays at the home site.
	underRule bool
	// plannedExit is the machine to which a plan has last moved it from the home site, or nil.
	plannedExit *machine
}

// findWriter returns the machine on which the service accepts writes, or nil. The checks use it to
// learn where the primary really runs, whatever the witnesses believe.
func (s *service) findWriter() *machine {
	for _, a := range s.agents {
		if a.role == driver.RolePrimary {
			return a.host
		}
	}
	return nil
}

// pickHostAt returns a random host of the service at a site.
func (s *service) pickHostAt(w *world, site string) *machine {
	return pick(w, slices.DeleteFunc(slices.Clone(s.hosts), func(h *machine) bool { return h.site != site })...)
}

func (w *world) serviceNamed(name string) *service {
	for _, s := range w.services {
		if s.name == name {
			return s
		}
	}
	return nil
}

// setUpLeases creates the hosts and the services, and returns their configuration. Some runs also
// get a placement rule or a misnamed agent.
func (w *world) setUpLeases() witness.Config {
	cfg := witness.Config{Sites: []host.Site{{Name: homeSite}, {Name: remoteSite}}}
	for i := range 3 + w.rng.IntN(2) {
		h := w.newMachine(fmt.Sprint("h", i+1), len(w.witnesses)+i)
		h.site = []string{homeSite, remoteSite}[i%2]
		w.hosts = append(w.hosts, h)
		cfg.Devices = append(cfg.Devices, host.Device{Name: "bmc-" + h.name, Driver: "simulated"})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h.name,
			Site:      h.site,
			Addresses: []string{h.address},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc-" + h.name}},
		})
	}
	approval := pick(w, "", "", cluster.ApprovalOverrides, cluster.ApprovalTwoPerson)
	for _, name := range []string{"cache", "orders", "shop"}[:2+w.rng.IntN(2)] {
		spec := w.setUpService(name)
		spec.Approval = approval
		cfg.Clusters = append(cfg.Clusters, spec)
		cfg.Plans = append(cfg.Plans, buildPlans(w, w.serviceNamed(name))...)
	}
	if w.oneIn(2) {
		rule := recovery.RuleSpec{Name: ruleName, Invariant: recovery.ConditionAtSite, Site: homeSite, AtLeast: 1}
		for _, s := range w.services[:2] {
			s.underRule = true
			rule.Clusters = append(rule.Clusters, s.name)
		}
		cfg.Rules = append(cfg.Rules, rule)
	}
	if w.oneIn(5) {
		w.misnameAgent()
	}
	return cfg
}

// newMachine returns a machine that is powered on and has a working BMC, at the given place in the
// network.
func (w *world) newMachine(name string, place int) *machine {
	address := fmt.Sprint("10.0.0.", place)
	return &machine{w: w, name: name, place: place, address: address, machineID: name, on: true, bmc: bmcWorks}
}

// setUpService creates a service on two or three hosts, with at least one at each site.
func (w *world) setUpService(name string) cluster.ClusterSpec {
	s := &service{
		name:        name,
		hosts:       w.hosts,
		selfFencing: pick(w, api.SelfFencingSoftware, api.SelfFencingSoftware, api.SelfFencingWatchdog),
	}
	s.failsafe = w.oneIn(2)
	hosts := []*machine{s.pickHostAt(w, homeSite), s.pickHostAt(w, remoteSite)}
	if third := w.pickHost(); !slices.Contains(hosts, third) {
		hosts = append(hosts, third)
	}
	s.hosts = hosts
	w.services = append(w.services, s)
	spec := cluster.ClusterSpec{
		Name:         name,
		Kind:         lease.Name,
		FastFailover: pick(w, cluster.FastFailoverOn, cluster.FastFailoverOff),
		FenceLimit:   1000,
		LeaseSpec: cluster.LeaseSpec{
			TTL:           entry.Duration(pick(w, 6*time.Second, 10*time.Second)),
			PreferredSite: homeSite,
		},
	}
	for _, h := range s.hosts {
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.name, Host: h.name})
		w.newAgent(s, h, h.name)
	}
	return spec
}

// buildPlans returns a failover plan, a switchover plan and a power-off plan for a service. Each
// waits for an approval or a delay before it acts, so that the cluster can change in the meantime.
func buildPlans(w *world, s *service) []recovery.PlanSpec {
	gate := recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove}
	wait := recovery.StepSpec{ID: "wait", Kind: recovery.StepWait, Duration: entry.Duration(20 * time.Second)}
	plan := func(name string, step recovery.StepSpec) recovery.PlanSpec {
		step.ID = name
		steps := []recovery.StepSpec{pick(w, gate, wait), step}
		return recovery.PlanSpec{Name: name + "-" + s.name, Clusters: []string{s.name}, Steps: steps}
	}
	return []recovery.PlanSpec{
		plan("rescue", recovery.StepSpec{Kind: recovery.StepFailover, Cluster: s.name}),
		plan("move", recovery.StepSpec{Kind: recovery.StepSwitchover, Cluster: s.name}),
		plan("repair", recovery.StepSpec{
			Kind:   recovery.StepFence,
			Action: recovery.FenceOff,
			Host:   pick(w, s.hosts...).name,
		}),
	}
}

// drivePlans proposes the commands that are due for the open plan executions, as the runner does on
// the Raft leader. It waits until its earlier proposals are applied.
func (n *witnessNode) drivePlans() {
	if !n.ready || n.planProposals > 0 {
		return
	}
	for _, cmd := range n.buildView().Recovery(n.w.wallClock()).DueCommands() {
		n.planProposals++
		n.propose(cmd, func(witness.Result) { n.planProposals-- })
	}
}
