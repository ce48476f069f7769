package status

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service"
)

// View is a service with its current status and its effective objectives.
type View struct {
	Name        string `json:"name"`
	Owner       string `json:"owner,omitempty"`
	Tier        string `json:"tier,omitempty"`
	Environment string `json:"environment" enum:"production,non-production"`
	Assessment
	DependsOn []service.Component `json:"depends_on" doc:"the direct dependencies, as KIND:NAME"`

	RTO             api.Duration  `json:"rto,omitempty" doc:"the recovery time objective (RTO) of the service. It defaults to the RTO of the service's tier"`
	RPO             *api.Duration `json:"rpo,omitempty" doc:"the recovery point objective (RPO) of the service, in seconds. It defaults to the RPO of the service's tier. 0 means that no data may be lost"`
	MaxBackupAge    api.Duration  `json:"max_backup_age,omitempty" doc:"how old the most recent backup is allowed to be, as set by the service's tier"`
	BackupRetention api.Duration  `json:"backup_retention,omitempty" doc:"how far back in time a restore must be possible, as set by the service's tier"`
	Drill           Drill         `json:"drill"`
}

// Drill shows whether a service has been drilled as often as its tier requires.
type Drill struct {
	Status   string       `json:"status" enum:"current,overdue,not-required" doc:"whether drills run on the service's clusters as often as the service's tier requires. The value is 'not-required' if the tier has no drill interval, or if the service depends on no cluster"`
	Interval api.Duration `json:"interval,omitempty" doc:"the longest time that the tier allows between two drills"`
	Last     time.Time    `json:"last,omitzero" doc:"the time of the last drill on the service's least recently tested cluster. Absent if any of the clusters has never had a drill"`
	Overdue  []string     `json:"overdue_clusters,omitempty" doc:"the clusters that are overdue for a drill"`
}

// These are the values of [Drill.Status].
const (
	DrillCurrent     = "current"
	DrillOverdue     = "overdue"
	DrillNotRequired = "not-required"
)

// countedDrillKinds lists the kinds of drills that count toward a drill interval. These drills show
// that another member can take over. A dry run or a test alert does not.
var countedDrillKinds = []string{drill.KindSwitchover}

// Dependency is a cluster, service or third party that a service depends on.
type Dependency struct {
	Component service.Component `json:"component" doc:"KIND:NAME"`
	Direct    bool              `json:"direct" doc:"true for a direct dependency, which the service lists in its own depends_on; false for an indirect one"`
	Assessment
}

// View returns the view of a configured service.
func (e *Evaluator) View(spec *service.Spec) View {
	objectives := e.graph.Objectives(spec.Name)
	return View{
		Name:            spec.Name,
		Owner:           spec.Owner,
		Tier:            spec.Tier,
		Environment:     cmp.Or(spec.Environment, service.Production),
		Assessment:      e.Assess(service.KindService.Named(spec.Name)),
		DependsOn:       spec.DependsOn,
		RTO:             api.Duration(objectives.RTO),
		RPO:             (*api.Duration)(objectives.RPO),
		MaxBackupAge:    api.Duration(objectives.MaxBackupAge),
		BackupRetention: api.Duration(objectives.BackupRetention),
		Drill:           e.AssessDrills(spec.Name, objectives.DrillInterval),
	}
}

// Dependencies returns all direct and indirect dependencies of a configured service, in start
// order. It omits the hosts, but includes what the hosts depend on.
func (e *Evaluator) Dependencies(spec *service.Spec) []Dependency {
	out := []Dependency{}
	for _, c := range e.graph.Dependencies(service.KindService.Named(spec.Name)) {
		if c.Kind() != service.KindHost {
			isDirect := slices.Contains(spec.DependsOn, c)
			out = append(out, Dependency{Component: c, Direct: isDirect, Assessment: e.Assess(c)})
		}
	}
	return out
}

// AssessDrills checks that every cluster of a service has been drilled within the interval.
func (e *Evaluator) AssessDrills(name string, interval time.Duration) Drill {
	out := Drill{Status: DrillNotRequired, Interval: api.Duration(interval)}
	clusters := e.graph.ClustersOf(name)
	for i, cluster := range clusters {
		last := e.lastDrillOf(cluster)
		if i == 0 || last.Before(out.Last) {
			out.Last = last
		}
		if e.IsDrillOverdue(cluster, interval) {
			out.Overdue = append(out.Overdue, cluster)
		}
	}
	switch {
	case len(out.Overdue) > 0:
		out.Status = DrillOverdue
	case interval > 0 && len(clusters) > 0:
		out.Status = DrillCurrent
	}
	return out
}

// IsDrillOverdue reports whether a cluster has had no drill within an interval. An interval of 0
// requires no drills.
func (e *Evaluator) IsDrillOverdue(cluster string, interval time.Duration) bool {
	return interval > 0 && e.lastDrillOf(cluster).Add(interval).Before(e.wall)
}

// lastDrillOf returns the start of the cluster's last counted drill in which all steps succeeded,
// or the zero time if there is none.
func (e *Evaluator) lastDrillOf(cluster string) time.Time {
	if e.drilledAt == nil {
		e.drilledAt = map[string]time.Time{}
		for _, r := range e.view.State.Drills.Results("") {
			hasCompleted := r.Outcome == drill.Passed || r.Outcome == drill.NotMeasured
			if !hasCompleted || !slices.Contains(countedDrillKinds, r.Kind) {
				continue
			}
			for _, name := range r.Clusters {
				e.drilledAt[name] = time.UnixMilli(r.Wall).UTC()
			}
		}
	}
	return e.drilledAt[cluster]
}
