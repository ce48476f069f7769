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

// service is one lease cluster as it really is.
type service struct {
	name   string
	hosts  []*machine
	agents []*agent // including copied and misnamed agents
	guard  api.SelfFencingMethod

	failsafe     bool          // its agents take part in failsafe mode
	replyDelay   time.Duration // is added to each failsafe reply
	guardMayHang bool          // the cluster's evidence does not depend on the guard process
	wrongDevices bool          // see miswireDevices

	// The following fields track the committed configuration and the effects of plans.
	frozen bool
	// underRule is true if a rule requires that one of these services stays at the home site.
	underRule bool
	// plannedExit is the machine to which a plan has last moved it from the home site, or nil.
	plannedExit *machine
}

// writer returns the machine on which the service accepts writes, or nil.
func (s *service) writer() *machine {
	for _, a := range s.agents {
		if a.role == driver.RolePrimary {
			return a.host
		}
	}
	return nil
}

// hostAt returns a random host of the service at a site.
func (s *service) hostAt(w *world, site string) *machine {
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

// declareLeases creates the hosts and the services, and returns their configuration.
func (w *world) declareLeases() witness.Config {
	cfg := witness.Config{Sites: []host.Site{{Name: homeSite}, {Name: remoteSite}}}
	for i := range 3 + w.rng.IntN(2) {
		h := w.newMachine(fmt.Sprint("h", i+1), len(w.nodes)+i)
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
		spec := w.declareService(name)
		spec.Approval = approval
		cfg.Clusters = append(cfg.Clusters, spec)
		cfg.Plans = append(cfg.Plans, plansOf(w, w.serviceNamed(name))...)
	}
	if w.chance(2) {
		rule := recovery.RuleSpec{Name: ruleName, Invariant: recovery.ConditionAtSite, Site: homeSite, AtLeast: 1}
		for _, s := range w.services[:2] {
			s.underRule = true
			rule.Clusters = append(rule.Clusters, s.name)
		}
		cfg.Rules = append(cfg.Rules, rule)
	}
	if w.chance(5) {
		w.misnameAgent()
	}
	return cfg
}

func (w *world) newMachine(name string, place int) *machine {
	address := fmt.Sprint("10.0.0.", place)
	return &machine{w: w, name: name, place: place, address: address, machineID: name, on: true, bmc: bmcWorks}
}

// declareService creates a service on two or three hosts, with at least one at each site.
func (w *world) declareService(name string) cluster.ClusterSpec {
	s := &service{name: name, hosts: w.hosts, guard: pick(w, api.SelfFencingSoftware, api.SelfFencingSoftware, api.SelfFencingWatchdog)}
	s.failsafe = w.chance(2)
	hosts := []*machine{s.hostAt(w, homeSite), s.hostAt(w, remoteSite)}
	if third := w.someHost(); !slices.Contains(hosts, third) {
		hosts = append(hosts, third)
	}
	s.hosts = hosts
	w.services = append(w.services, s)
	spec := cluster.ClusterSpec{
		Name:         name,
		Kind:         lease.Name,
		FastFailover: pick(w, cluster.FastFailoverOn, cluster.FastFailoverOff),
		FenceLimit:   1000,
		LeaseSpec:    cluster.LeaseSpec{TTL: entry.Duration(pick(w, 6*time.Second, 10*time.Second)), PreferredSite: homeSite},
	}
	for _, h := range s.hosts {
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.name, Host: h.name})
		w.newAgent(s, h, h.name)
	}
	return spec
}

// plansOf returns plans that wait before they act, so that the cluster can change in the meantime.
func plansOf(w *world, s *service) []recovery.PlanSpec {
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
		plan("repair", recovery.StepSpec{Kind: recovery.StepFence, Action: recovery.FenceOff, Host: pick(w, s.hosts...).name}),
	}
}

// drivePlans proposes what is due for the open executions, as the runner does on the Raft leader.
func (n *node) drivePlans() {
	if !n.ready || n.driving > 0 {
		return
	}
	for _, cmd := range n.view().Recovery(n.w.wallClock()).DueCommands() {
		n.driving++
		n.propose(cmd, func(witness.Result) { n.driving-- })
	}
}
