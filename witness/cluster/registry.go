package cluster

import (
	"iter"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Registry is what the witnesses know of all clusters, with the keys that these keep here and the orders about them.
type Registry struct {
	*host.Inventory
	Config        Config
	Kinds         Kinds
	AccessChecker AccessChecker
	Policy        Policy

	KV *kv.Store // the key space served over the etcd API

	clusters  kv.Map[string, *Cluster]
	retired   kv.Map[string, *RemovedCluster] // clusters that are declared no more
	actions   kv.Map[string, *Action]         // pending and the latest finished ones
	requests  kv.Map[uint64, *Request]        // pending and the latest finished ones
	grantedAt kv.Map[int64, uint64]           // lease → index of its grant
	remaining kv.Map[int64, RemainingTTL]     // leases that nobody renewed for a while
	releasing kv.Map[int64, uint64]           // lease → index of the latest entry of its release

	// What follows is in no snapshot. It lets costs follow what changes, and not what exists.
	dirty          kv.Map[string, struct{}] // clusters that Decide has to look at
	pendingActions kv.Map[string, struct{}] // actions without an outcome
	openRequests   kv.Map[uint64, struct{}] // requests that are not over
	answered       kv.Map[string, uint64]   // cluster → the last entry that moved its DNS answers

	// These are replaced with each configuration, and never changed.
	bind  map[string]string // key prefix → cluster
	above map[string]bool   // the prefixes that those lie below
	qnetd map[string]string // what a cluster without keys calls itself → cluster

	shared map[string][]host.Placement // host → the members on it beside that of Placed
	groups map[string][]string         // group → its clusters
}

// Config is what clusters have to know of the configuration.
type Config interface {
	host.Config
	Cluster(name string) *ClusterSpec
	// ApprovalPolicy returns which orders need a second person, and how long they wait for one.
	ApprovalPolicy(spec *ClusterSpec) (policy string, wait time.Duration)
	// HasDNSNames says whether DNS answers for anything.
	HasDNSNames() bool
	// WitnessSite returns the configured site of a witness, or "".
	WitnessSite(name string) string
}

// AccessChecker is what the rules for orders have to know of those who give them. The room of access answers.
type AccessChecker interface {
	HasPrincipals() bool
	CheckPrincipalExists(principal string) *entry.Error
	// Reauthorize returns a refusal unless the principal still has the required permissions.
	Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error
	CanActForMember(principal string) bool
	MayBeSameUser(a, b entry.Actor) (same bool, why message.Message)
	UserOf(name string) string
	LostKeyAccess(owner, cluster string) bool
	RenameLosesAccess(has, lacks string) bool
}

// Policy applies the configured freezes and rules to requests. Package recovery implements it.
type Policy interface {
	// Refusals returns the freezes and rules that forbid a request now.
	Refusals(p host.Presence, r *Request) []health.Finding
	// RecheckExecution returns the reason why the requests of an execution must not start, or nil.
	RecheckExecution(id uint64) *entry.Error
	// RuleIDs returns the IDs of all freezes and rules, as an override names them.
	RuleIDs() []string
	// RuleClusters returns the clusters of the configured rules that some overrides name.
	RuleClusters(overrides []string) []string
}

// How much history is kept. What falls out stays in the archives; the limits bound memory and snapshots.
const (
	keepActions  = 500
	keepRequests = 500
	keepRuns     = 50 // of each cluster
	keepRules    = 10 // of those, with the rules of their plans
)

// Tx is an entry that changes clusters.
type Tx struct {
	host.Tx
	State *Registry
}

// Commands are those that all kinds of cluster share.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.txn),
	entry.NewHandler(Tx.releaseDone),
	entry.NewHandler(Tx.compact),
	entry.NewHandler(Tx.leaseGrant),
	entry.NewHandler(Tx.leaseRevoke),
	entry.NewHandler(Tx.leaseExpire),
	entry.NewHandler(Tx.checkpoint),
	entry.NewHandler(Tx.request),
	entry.NewHandler(Tx.approve),
	entry.NewHandler(Tx.plan),
	entry.NewHandler(Tx.finished),
	entry.NewHandler(Tx.begin),
	entry.NewHandler(Tx.cancel),
	entry.NewHandler(Tx.writesSeen),
	entry.NewHandler(Tx.prepareCluster),
	entry.NewHandler(Tx.memberProbe),
}

// ClusterStates returns all clusters as a map, to be compared with that of another state.
func (s *Registry) ClusterStates() kv.Map[string, *Cluster] { return s.clusters }

// Cluster returns the cluster called name, or nil.
func (s *Registry) Cluster(name string) *Cluster { c, _ := s.clusters.Get(name); return c }

// Clusters returns all clusters by name.
func (s *Registry) Clusters() iter.Seq2[string, *Cluster] { return s.clusters.All() }

// Action returns an action by its id, or nil.
func (s *Registry) Action(id string) *Action { a, _ := s.actions.Get(id); return a }

// Actions returns the pending and the recently finished actions by id.
func (s *Registry) Actions() iter.Seq2[string, *Action] { return s.actions.All() }

// PendingActions returns the actions that wait for an executor, oldest first.
func (s *Registry) PendingActions() []*Action {
	var out []*Action
	for id := range s.pendingActions.All() {
		out = append(out, s.Action(id))
	}
	return out
}

// Request returns a request by its id, or nil.
func (s *Registry) Request(id uint64) *Request { r, _ := s.requests.Get(id); return r }

// Requests returns the pending and the recently finished requests by id.
func (s *Registry) Requests() iter.Seq2[uint64, *Request] { return s.requests.All() }

// ClusterOfKey returns the cluster that a key belongs to, and the rest of the key.
// Both are "" for a key of no declared cluster. Prefixes never lie below each other, so the first that fits is the only one.
func (s *Registry) ClusterOfKey(key string) (cluster, rest string) {
	for i := 1; i < len(key); i++ {
		if key[i] != '/' {
			continue
		}
		if c, ok := s.bind[key[:i+1]]; ok {
			return c, key[i+1:]
		}
	}
	return "", ""
}

// declaredBelow says whether a declared cluster has keys below prefix: one whose scope is
// the name of another, or whose namespace ends there.
func (s *Registry) declaredBelow(prefix string) bool {
	return s.bind[prefix] != "" || s.above[prefix]
}

// QnetdCluster returns the cluster that is known to corosync by a name, or nil.
func (s *Registry) QnetdCluster(name string) *Cluster {
	own, ok := s.qnetd[name]
	if !ok {
		return nil
	}
	return s.Cluster(own)
}

// Put publishes a changed copy of a cluster. decision marks changes that a
// pending decision must not ignore: they make plans for the old version stale.
// It panics at a step that breaks a safety rule. Positions and reports are no decision: they come every few seconds, and no
// plan would ever be taken.
func (tx Tx) Put(c *Cluster, decision bool) {
	old := tx.State.Cluster(c.Name)
	if decision {
		c.Version = tx.Entry.Index
	}
	if tracker, ok := c.kind.(EvidenceTracker); ok {
		tracker.TrackEvidence(tx, c)
	}
	assertStep(old, c)
	if old == nil || !sameAnswers(old, c) || (c.Spec.PrimaryDNSPolicy.IsSet() || c.Spec.ReplicaDNSPolicy.IsSet()) && old.IsDegraded() != c.IsDegraded() {
		tx.MarkDNSChanged(c.Name)
	}
	tx.State.clusters = tx.State.clusters.Set(c.Name, c)
	tx.attend(c)
}

// attend keeps the list of clusters that Decide has to look at.
func (tx Tx) attend(c *Cluster) {
	failingOver := c.PendingFence != nil || c.OverdueRenewal != nil || len(c.FormerPrimaries) > 0
	need := failingOver || c.kind.NeedsEvaluation(tx.State, c)
	_, has := tx.State.dirty.Get(c.Name)
	switch {
	case need && !has:
		tx.State.dirty = tx.State.dirty.Set(c.Name, struct{}{})
	case !need && has:
		tx.State.dirty = tx.State.dirty.Delete(c.Name)
	}
}

// CopyCluster returns a copy of a cluster that may be changed and put back.
// It is shallow: a slice or a pointer in it has to be replaced, never written through.
func (tx Tx) CopyCluster(name string) *Cluster {
	c := *tx.State.Cluster(name)
	return &c
}
