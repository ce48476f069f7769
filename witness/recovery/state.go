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

// State holds the running and recently finished plan executions. It is part of the replicated state
// machine.
type State struct {
	clusters  *cluster.Registry
	config    Config
	approvers Approvers

	executions kv.Map[uint64, *Execution]
	// openIDs holds the IDs of the executions that have not ended.
	openIDs kv.Map[uint64, struct{}]
	// coveredEpochs prevents two executions from handling the same change of primary. For each
	// cluster, it holds the epoch up to which an execution covers these changes. (The epoch
	// increases with every promotion.) A later change gets a follow-up execution from
	// [View.PostFailoverCommand].
	coveredEpochs kv.Map[string, uint64]
}

// SetDependencies connects the state to the other parts of the state machine that it reads.
func (b *State) SetDependencies(clusters *cluster.Registry, config Config, approvers Approvers) {
	b.clusters = clusters
	b.config = config
	b.approvers = approvers
}

// Config is the part of the witness configuration that this package reads.
type Config interface {
	RecoveryConfig() Specs
	Host(name string) *host.Host
	Cluster(name string) *cluster.ClusterSpec
	Traits(spec *cluster.ClusterSpec) cluster.Traits
	Objectives(spec *cluster.ClusterSpec) Objectives
	// ApprovalPolicy returns which requests for a cluster need approval from a second user, and how
	// long they wait for that approval.
	ApprovalPolicy(spec *cluster.ClusterSpec) (policy string, wait time.Duration)
	// TTLDifference returns how much longer a resolver may cache the normal DNS response for the
	// cluster's primary than a response with the lowered TTL.
	TTLDifference(spec *cluster.ClusterSpec) time.Duration
}

// Approvers is the part of access control that this package needs to check approval steps.
type Approvers interface {
	// EligibleApprovers returns the users who may approve for all the given clusters, each with the
	// roles that allow it. open is true if callers are not authenticated, so that other approvers
	// may exist.
	EligibleApprovers(clusters []string) (people map[string][]string, open bool)
}

// Execution returns the execution with an ID, or nil if it is not stored.
func (b *State) Execution(id uint64) *Execution {
	e, _ := b.executions.Get(id)
	return e
}

// Executions returns all stored executions, oldest first.
func (b *State) Executions() iter.Seq2[uint64, *Execution] { return b.executions.All() }

// OpenExecutions returns the executions that have not ended, oldest first.
func (b *State) OpenExecutions() (out []*Execution) {
	for id := range b.openIDs.All() {
		out = append(out, b.Execution(id))
	}
	return out
}

// OpenExecutionFor returns an open execution that covers a cluster, or nil. At most one of them
// blocks other executions, and that one is preferred over follow-up executions and finalizing ones.
// Alert drills are ignored, because they name a cluster but do not act on it.
func (b *State) OpenExecutionFor(cluster string) (found *Execution) {
	for id := range b.openIDs.All() {
		e := b.Execution(id)
		coversCluster := e.Target(cluster) != nil && e.Step(AlertAckStepID) == nil
		if coversCluster && (found == nil || !found.blocksOtherExecutions()) {
			found = e
		}
	}
	return found
}

// ExecutionByKey returns the execution that a principal has started with an idempotency key, or
// nil. A retried request uses it to get the original execution instead of starting a second one.
func (b *State) ExecutionByKey(principal, key string) *Execution {
	for _, e := range b.executions.All() {
		if key != "" && e.IdempotencyKey == key && e.Who.Principal == principal {
			return e
		}
	}
	return nil
}

// CheckConfigChange refuses a configuration that removes or redirects an endpoint while an open
// execution is draining it. The execution could not end the drain otherwise, and clients would stay
// blocked.
func (b *State) CheckConfigChange(next Config) *entry.Error {
	for _, e := range b.OpenExecutions() {
		for _, s := range e.StepsToUndo(StepDrain, DrainBegin) {
			before := b.config.RecoveryConfig().Endpoint(s.Endpoint)
			after := next.RecoveryConfig().Endpoint(s.Endpoint)
			if before != nil && !before.isSameService(after) {
				return entry.Refusedf("config.draining",
					"cannot change or remove endpoint %[2]s while execution %[1]d is draining it. "+
						"Wait for the execution to finish, or run `witnessctl execution abort %[1]d --reason TEXT`",
					e.ID, s.Endpoint)
			}
		}
	}
	return nil
}

// isSameService reports whether other exists and has the same driver, cluster and address as e.
func (e *EndpointSpec) isSameService(other *EndpointSpec) bool {
	if other == nil {
		return false
	}
	hasSameAddress := other.Settings["address"] == e.Settings["address"]
	return other.Driver == e.Driver && other.Cluster == e.Cluster && hasSameAddress
}

// Save returns the contents of a snapshot: all executions, and the covered epoch of each cluster.
func (b *State) Save() ([]*Execution, map[string]uint64) {
	return textutil.CollectValues(b.executions.All()), maps.Collect(b.coveredEpochs.All())
}

// Load restores the values that [State.Save] returned. It returns an error if they are malformed.
func (b *State) Load(all []*Execution, followed map[string]uint64) error {
	for name, epoch := range followed {
		b.coveredEpochs = b.coveredEpochs.Set(name, epoch)
	}
	if err := entry.LoadMap(&b.executions, "execution", all, func(e *Execution) uint64 { return e.ID }); err != nil {
		return err
	}
	for _, e := range all {
		if slices.Contains(e.Steps, nil) || e.Mode == ModeAfterFailover && len(e.Targets) != 1 {
			return entry.Errorf(entry.CodeInvalid,
				"cannot load plan execution %d, because its stored data is incomplete", e.ID)
		}
		if e.IsOpen() {
			b.openIDs = b.openIDs.Set(e.ID, struct{}{})
		}
	}
	return nil
}

// Endpoint returns the configured endpoint with a name, or nil.
func (d Specs) Endpoint(name string) *EndpointSpec {
	if i := slices.IndexFunc(d.Endpoints, func(e EndpointSpec) bool { return e.Name == name }); i >= 0 {
		return &d.Endpoints[i]
	}
	return nil
}

// EndpointsOf returns the endpoints of a cluster that use one of the given drivers.
func (d Specs) EndpointsOf(cluster string, drivers ...string) (out []*EndpointSpec) {
	for i := range d.Endpoints {
		if e := &d.Endpoints[i]; e.Cluster == cluster && slices.Contains(drivers, e.Driver) {
			out = append(out, e)
		}
	}
	return out
}

// Plan returns the configured plan with a name, or nil.
func (d Specs) Plan(name string) *PlanSpec {
	if i := slices.IndexFunc(d.Plans, func(p PlanSpec) bool { return p.Name == name }); i >= 0 {
		return &d.Plans[i]
	}
	return nil
}

// LocateMember returns the host, site and addresses of a member, or the zero value if the member is
// not configured.
func (b *State) LocateMember(spec *cluster.ClusterSpec, member string) MemberLocation {
	m := spec.Member(member)
	if m == nil {
		return MemberLocation{}
	}
	h := b.config.Host(m.Host)
	return MemberLocation{
		Member:    m.Name,
		Host:      m.Host,
		Site:      h.Site,
		Address:   h.Addresses[0],
		Addresses: h.Addresses,
		Port:      m.Port,
		Node:      m.NodeID,
	}
}
