// Package status derives the current status of business services from the health of their clusters,
// the health checks of their third parties, and the results of drills. It stores nothing, and no
// failover decision depends on it.
//
// Start reading at [Evaluator].
package status

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/service"
)

// Status is the status of a service or of one of its dependencies. It is [Up], [Unknown], or the
// health status of a cluster.
type Status string

// These are the statuses that no cluster has.
const (
	// Up means that the health check of a third party passes.
	Up Status = "up"
	// Unknown means that nothing shows whether a third party is up.
	Unknown Status = "unknown"
)

// statusesBestFirst puts Unknown after the statuses that need no attention, and before those that
// do. An unknown dependency is therefore never shown as fine, and never hides a known problem.
var statusesBestFirst = []Status{
	Up, Status(health.Protected), Status(health.Partial), Status(health.Unfenced),
	Unknown,
	Status(health.Unprotected), Status(health.Switchover), Status(health.Suspect), Status(health.Failover),
	Status(health.Down),
}

// Rank returns a number for comparing statuses. A higher rank is worse.
func (s Status) Rank() int { return slices.Index(statusesBestFirst, s) }

// Assessment is the worst status among a component and everything that the component needs now.
type Assessment struct {
	Status Status            `json:"status" enum:"up,protected,partial,unfenced,unknown,unprotected,switchover,suspect,failover,down" doc:"the current health status. The status of a service is the worst status among its dependencies. A healthy cluster has the status 'protected'. A third party (external provider) is 'up' if its health check passes, and 'unknown' if it has no check result"`
	Cause  service.Component `json:"cause" doc:"the cluster or third party that causes this status, as KIND:NAME"`
	Reason string            `json:"reason" doc:"a short explanation of the status"`
}

// Checker provides the results of the health checks.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
}

// Evaluator evaluates the services in one view. It evaluates each component at most once, and only
// on demand. It is not safe for concurrent use.
type Evaluator struct {
	view  witness.View
	graph *service.Graph
	wall  time.Time

	checks      map[string]alert.CheckStatus // checks is indexed by the name of the health check.
	assessments map[service.Component]Assessment
	drilledAt   map[string]time.Time // drilledAt is indexed by cluster. It is nil until its first use.
}

// NewEvaluator returns an evaluator for a view at the given wall-clock time. If checker is nil, all
// third parties are unknown.
func NewEvaluator(v witness.View, checker Checker, wall time.Time) *Evaluator {
	e := &Evaluator{
		view:        v,
		graph:       v.State.Config.ServiceGraph(),
		wall:        wall,
		checks:      map[string]alert.CheckStatus{},
		assessments: map[service.Component]Assessment{},
	}
	if checker != nil && len(v.State.Config.ThirdParties) > 0 {
		for _, check := range checker.Statuses(v) {
			e.checks[check.Name] = check
		}
	}
	return e
}

// Assess returns the status of a configured service, cluster or third party.
func (e *Evaluator) Assess(c service.Component) Assessment {
	if known, ok := e.assessments[c]; ok {
		return known
	}
	var worst Assessment // The empty status ranks below all others.
	var needed []service.Component
	switch c.Kind() {
	case service.KindThirdParty:
		worst = e.assessThirdParty(c)
	case service.KindCluster:
		h := e.view.Health(c.Name())
		worst = Assessment{Status: Status(h.Status), Cause: c, Reason: c.Describe() + ": " + h.Reason}
		needed = e.currentDependencies(c)
	default:
		needed = e.graph.DirectDependencies(c)
	}
	for _, dependency := range needed {
		if a := e.Assess(dependency); a.Status.Rank() > worst.Status.Rank() {
			worst = a
		}
	}
	e.assessments[c] = worst
	return worst
}

// currentDependencies returns the clusters that a cluster depends on, and the dependencies of its
// primary's host. If the cluster has no single primary, the dependencies of all its hosts count.
func (e *Evaluator) currentDependencies(c service.Component) (out []service.Component) {
	cl := e.view.State.Cluster(c.Name())
	hasPrimary := cl.Traits().SinglePrimary && cl.Primary != "" && cl.PrimaryHost != ""
	for _, d := range e.graph.DirectDependencies(c) {
		switch {
		case d.Kind() != service.KindHost:
			out = append(out, d)
		case !hasPrimary || d.Name() == cl.PrimaryHost:
			out = append(out, e.graph.DirectDependencies(d)...)
		}
	}
	return out
}

// storageStatuses has the status for each state of a GlusterFS volume or a Ceph cluster.
var storageStatuses = map[string]Status{
	api.StorageHealthy:    Up,
	api.StorageUnknown:    Unknown,
	api.StorageDegraded:   Status(health.Unprotected),
	api.StorageSuspect:    Status(health.Suspect),
	api.StorageSplitBrain: Status(health.Down),
	api.StorageDown:       Status(health.Down),
}

// assessThirdParty derives the status of a third party from the verdict of its health check. See
// [alert.CheckStatus] for the verdicts.
func (e *Evaluator) assessThirdParty(c service.Component) Assessment {
	assess := func(status Status, reason string) Assessment {
		return Assessment{Status: status, Cause: c, Reason: c.Describe() + ": " + reason}
	}
	check := e.view.State.Config.ThirdParty(c.Name()).Check
	if check == "" {
		return assess(Unknown, "no health check is configured")
	}
	if storage := e.checks[check].Storage; storage != nil {
		return assess(storageStatuses[storage.State], "the state of the storage is "+storage.State)
	}
	switch e.checks[check].Verdict {
	case "passing", "expiring":
		return assess(Up, "the health check passes")
	case "path":
		return assess(Status(health.Suspect), "the health check fails on some witnesses")
	case "failing":
		return assess(Status(health.Down), "the health check fails on most witnesses")
	}
	return assess(Unknown, "the status is unknown. Too few witnesses have a recent result for the health check")
}
