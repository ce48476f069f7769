package recovery

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// State is the state of this room: the executions.
type State struct {
	clusters  *cluster.Registry
	config    Config
	approvers Approvers

	executions kv.Map[uint64, *Execution]
	open       kv.Map[uint64, struct{}]
	followed   kv.Map[string, uint64] // by cluster: the epoch up to which its moves are in an execution
}

// SetDependencies lets the book see the rooms that it stands on.
func (b *State) SetDependencies(clusters *cluster.Registry, config Config, approvers Approvers) {
	b.clusters, b.config, b.approvers = clusters, config, approvers
}

// Config is what this room asks of the configuration.
type Config interface {
	RecoveryConfig() Specs
	Host(name string) *host.Host
	Cluster(name string) *cluster.ClusterSpec
	Traits(spec *cluster.ClusterSpec) cluster.Traits
	Objectives(spec *cluster.ClusterSpec) Objectives
	ApprovalPolicy(spec *cluster.ClusterSpec) (policy string, wait time.Duration)
	// TTLDifference returns how much longer a resolver may keep the usual answer for the cluster's primary than one with the low TTL.
	TTLDifference(spec *cluster.ClusterSpec) time.Duration
}

// Approvers is what it asks of those who know principals.
type Approvers interface {
	// EligibleApprovers returns the people who may approve for all of some clusters, each with the roles by which. open says that
	// others may exist: nobody is asked who they are.
	EligibleApprovers(clusters []string) (people map[string][]string, open bool)
}

// Execution returns the execution with an id, or nil if it is not kept.
func (b *State) Execution(id uint64) *Execution {
	e, _ := b.executions.Get(id)
	return e
}

// Executions returns all that are kept, the oldest first.
func (b *State) Executions() iter.Seq2[uint64, *Execution] { return b.executions.All() }

// OpenExecutions returns those that are not over.
func (b *State) OpenExecutions() (out []*Execution) {
	for id := range b.open.All() {
		out = append(out, b.Execution(id))
	}
	return out
}

// OpenExecutionFor returns the open execution that covers a cluster, or nil. One at most is busy with it; those of ModeAfterFailover, and aftercare, come last.
// A drill of the pager only names one.
func (b *State) OpenExecutionFor(cluster string) (found *Execution) {
	for id := range b.open.All() {
		if e := b.Execution(id); e.Target(cluster) != nil && e.Step(AlertAckStepID) == nil && (found == nil || !found.busy()) {
			found = e
		}
	}
	return found
}

// ExecutionByKey returns the execution that a principal has started with an idempotency key, or nil.
func (b *State) ExecutionByKey(principal, key string) *Execution {
	for _, e := range b.executions.All() {
		if key != "" && e.IdempotencyKey == key && e.Who.Principal == principal {
			return e
		}
	}
	return nil
}

// CheckConfigChange refuses a configuration that takes from an open execution what it needs to let clients through again.
func (b *State) CheckConfigChange(next Config) *entry.Error {
	for _, e := range b.OpenExecutions() {
		for _, s := range e.StepsToUndo(StepDrain, DrainBegin) {
			if was, now := b.config.RecoveryConfig().Endpoint(s.Endpoint), next.RecoveryConfig().Endpoint(s.Endpoint); was != nil && (now == nil || now.Driver != was.Driver || now.Cluster != was.Cluster || now.Settings["address"] != was.Settings["address"]) {
				return entry.Refusedf("config.draining", "cannot change or remove endpoint %[2]s while execution %[1]d is draining it. "+
					"Wait for the execution to finish, or run `witnessctl execution abort %[1]d --reason TEXT`", e.ID, s.Endpoint)
			}
		}
	}
	return nil
}

// Save returns what a snapshot keeps.
func (b *State) Save() ([]*Execution, map[string]uint64) {
	return textutil.CollectValues(b.executions.All()), maps.Collect(b.followed.All())
}

// Load takes back what Save returned.
func (b *State) Load(all []*Execution, followed map[string]uint64) error {
	for name, epoch := range followed {
		b.followed = b.followed.Set(name, epoch)
	}
	if err := entry.LoadMap(&b.executions, "execution", all, func(e *Execution) uint64 { return e.ID }); err != nil {
		return err
	}
	for _, e := range all {
		if slices.Contains(e.Steps, nil) || e.Mode == ModeAfterFailover && len(e.Targets) != 1 {
			return entry.Errorf(entry.CodeInvalid, "cannot load plan execution %d, because its stored data is incomplete", e.ID)
		}
		if e.IsOpen() {
			b.open = b.open.Set(e.ID, struct{}{})
		}
	}
	return nil
}

// Endpoint returns the declared endpoint called name, or nil.
func (d Specs) Endpoint(name string) *EndpointSpec {
	if i := slices.IndexFunc(d.Endpoints, func(e EndpointSpec) bool { return e.Name == name }); i >= 0 {
		return &d.Endpoints[i]
	}
	return nil
}

// EndpointsOf returns the endpoints of a cluster that have one of some drivers.
func (d Specs) EndpointsOf(cluster string, drivers ...string) (out []*EndpointSpec) {
	for i := range d.Endpoints {
		if e := &d.Endpoints[i]; e.Cluster == cluster && slices.Contains(drivers, e.Driver) {
			out = append(out, e)
		}
	}
	return out
}

// Plan returns the declared plan called name, or nil.
func (d Specs) Plan(name string) *PlanSpec {
	if i := slices.IndexFunc(d.Plans, func(p PlanSpec) bool { return p.Name == name }); i >= 0 {
		return &d.Plans[i]
	}
	return nil
}

// LocateMember returns where a member is; the zero Place if it is not declared.
func (b *State) LocateMember(spec *cluster.ClusterSpec, member string) MemberLocation {
	m := spec.Member(member)
	if m == nil {
		return MemberLocation{}
	}
	h := b.config.Host(m.Host)
	return MemberLocation{
		Member: m.Name, Host: m.Host, Site: h.Site, Address: h.Addresses[0], Addresses: h.Addresses, Port: m.Port, Node: m.NodeID,
	}
}
