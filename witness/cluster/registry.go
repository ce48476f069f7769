package cluster

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Registry is the replicated state of all clusters, including their etcd keys and the requests and
// actions that concern them.
type Registry struct {
	*host.Inventory
	Config        Config
	Kinds         Kinds
	AccessChecker AccessChecker
	Policy        Policy

	KV *kv.Store // KV is the key-value store behind the etcd API.

	clusters  kv.Map[string, *Cluster]
	removed   kv.Map[string, *RemovedCluster] // removed has the clusters that are no longer configured.
	actions   kv.Map[string, *Action]         // actions has the pending and the latest finished actions.
	requests  kv.Map[uint64, *Request]        // requests has the open and the latest finished requests.
	grantedAt kv.Map[int64, uint64]           // grantedAt maps a lease to the Raft index of its creation.
	// remaining has the checkpoints of leases that were not renewed for a while.
	remaining kv.Map[int64, RemainingTTL]
	// releasing maps a lease to the latest entry of its release. See release.go.
	releasing kv.Map[int64, uint64]

	// The following indexes are not stored in snapshots. They make the cost of an operation depend
	// on what changes, and not on how much exists.
	dirty          kv.Map[string, struct{}]  // The Raft leader has to evaluate these clusters.
	pendingActions kv.Map[string, *Action]   // These actions have no outcome yet.
	actionsByHost  kv.Map[string, []*Action] // Each list is sorted by ID.
	pruningOrder   kv.Map[string, string]    // These hosts have finished actions. See pruningKey.
	openRequests   kv.Map[uint64, struct{}]  // These requests have not ended.
	dnsChangedAt   kv.Map[string, uint64]    // This is the last entry that changed each cluster's DNS answers.

	// The following lookup tables are replaced with each configuration, and are never modified.
	clusterByPrefix    map[string]string // The key is a cluster's etcd key prefix.
	ancestorPrefixes   map[string]bool   // The set has every path above such a prefix.
	clusterByQnetdName map[string]string // The key is corosync's cluster_name.

	// extraPlacements has the members on a host besides the one in Placements.
	extraPlacements map[string][]host.Placement
	groups          map[string][]string   // groups maps a colocation group to its clusters.
	residencies     map[string]*Residency // residencies has the clusters that data residency limits.
}

// Config is the part of the configuration that this package needs.
type Config interface {
	host.Config
	Cluster(name string) *ClusterSpec
	// ApprovalPolicy returns which requests need approval by a second user, and how long they wait
	// for it.
	ApprovalPolicy(spec *ClusterSpec) (policy string, wait time.Duration)
	// HasDNSNames reports whether the witnesses serve any DNS name.
	HasDNSNames() bool
	// WitnessSite returns the configured site of a witness, or "".
	WitnessSite(name string) string
	// WitnessHypervisor returns the configured hypervisor of a witness, or "".
	WitnessHypervisor(name string) string
}

// AccessChecker provides what the rules for requests need to know about principals, which are users
// and service accounts. Package access implements it.
type AccessChecker interface {
	// HasPrincipals reports whether any principal exists, and thus whether access control is
	// enabled.
	HasPrincipals() bool
	// CheckPrincipalExists returns an error if the principal has lost its access since it was
	// authenticated.
	CheckPrincipalExists(principal string) *entry.Error
	// Reauthorize returns a refusal unless the principal still has the required permissions.
	Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error
	// CanActForMember reports whether the principal is believed when it names a member as the
	// requester.
	CanActForMember(principal string) bool
	// MayBeSameUser reports whether two actors may be the same person, and why.
	MayBeSameUser(a, b entry.Actor) (same bool, why message.Message)
	// UserOf returns the person behind a principal.
	UserOf(name string) string
	// LostKeyAccess reports whether a principal has lost access to a cluster's keys without a
	// replacement.
	LostKeyAccess(owner, cluster string) bool
	// RenameLosesAccess reports whether a principal has the role for one cluster name but lacks it
	// for the other.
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
	// IsInNetworkDrill reports whether a running drill has started a network fault in a cluster.
	IsInNetworkDrill(cluster string) bool
}

// These limits on the history bound the memory use and the size of snapshots. Older items remain in
// the archives.
const (
	keepActions     = 500
	keepRequests    = 500
	keepTransitions = 50 // The limit applies to each cluster.
	keepFindings    = 10 // Only this many of the latest transitions keep their findings.
)

// Tx is the application of one Raft log entry to the clusters.
type Tx struct {
	host.Tx
	State *Registry
}

// Commands lists the Raft log commands that all kinds of cluster share.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applyTxn),
	entry.NewHandler(Tx.applyReleaseDone),
	entry.NewHandler(Tx.applyCompact),
	entry.NewHandler(Tx.applyLeaseGrant),
	entry.NewHandler(Tx.applyLeaseRevoke),
	entry.NewHandler(Tx.applyLeaseExpire),
	entry.NewHandler(Tx.applyLeaseCheckpoint),
	entry.NewHandler(Tx.applyRequest),
	entry.NewHandler(Tx.applyApprove),
	entry.NewHandler(Tx.applyDecision),
	entry.NewHandler(Tx.applyActionResult),
	entry.NewHandler(Tx.applyStartAction),
	entry.NewHandler(Tx.applyCancelRequest),
	entry.NewHandler(Tx.applyWriteObservation),
	entry.NewHandler(Tx.applyPrepareCluster),
	entry.NewHandler(Tx.applyMemberProbe),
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

// PendingActions returns the power-offs and power-ons that have no outcome yet, oldest first. They
// include those that a witness is already executing. Each witness takes its work from this list,
// and the rules use it to avoid a conflict with a power action in progress.
func (s *Registry) PendingActions() []*Action {
	var out []*Action
	for _, action := range s.pendingActions.All() {
		out = append(out, action)
	}
	return out
}

// Request returns a request by its id, or nil.
func (s *Registry) Request(id uint64) *Request { r, _ := s.requests.Get(id); return r }

// Requests returns the pending and the recently finished requests by id.
func (s *Registry) Requests() iter.Seq2[uint64, *Request] { return s.requests.All() }

// ClusterOfKey returns the cluster that a key belongs to, and the rest of the key below its prefix.
// Both are "" if the key belongs to no configured cluster. Prefixes are never nested, so the first
// match is the only one.
func (s *Registry) ClusterOfKey(key string) (cluster, rest string) {
	for i := 1; i < len(key); i++ {
		if key[i] != '/' {
			continue
		}
		if c, ok := s.clusterByPrefix[key[:i+1]]; ok {
			return c, key[i+1:]
		}
	}
	return "", ""
}

// hasClusterBelow reports whether a configured cluster has keys at or below a prefix. For the
// default prefix of another name, this happens if a cluster uses that name as its scope or as part
// of its namespace.
func (s *Registry) hasClusterBelow(prefix string) bool {
	return s.clusterByPrefix[prefix] != "" || s.ancestorPrefixes[prefix]
}

// QnetdCluster returns the cluster that has the given corosync cluster_name, or nil. The qnetd
// server uses it to find a client's cluster, and to reject clients of clusters that are not
// configured.
func (s *Registry) QnetdCluster(name string) *Cluster {
	own, ok := s.clusterByQnetdName[name]
	if !ok {
		return nil
	}
	return s.Cluster(own)
}

// QnetdClusters is like [Registry.Clusters], but visits only the corosync clusters.
func (s *Registry) QnetdClusters() iter.Seq2[string, *Cluster] {
	return func(yield func(string, *Cluster) bool) {
		for _, name := range slices.Sorted(maps.Values(s.clusterByQnetdName)) {
			if !yield(name, s.Cluster(name)) {
				return
			}
		}
	}
}

// Put publishes a changed copy of a cluster. It panics if the change breaks a safety rule.
//
// Set affectsDecisions for a change that a proposed decision must not ignore. The cluster then gets
// a new Version, which makes decisions for the old version stale. Do not set it for positions and
// routine reports. They arrive every few seconds, so no decision would ever be accepted.
func (tx Tx) Put(c *Cluster, affectsDecisions bool) {
	old := tx.State.Cluster(c.Name)
	if affectsDecisions {
		c.Version = tx.Entry.Index
	}
	if tracker, ok := c.kind.(EvidenceTracker); ok {
		tracker.TrackEvidence(tx, c)
	}
	assertStep(old, c)
	if changesDNSAnswers(old, c) {
		tx.MarkDNSChanged(c.Name)
	}
	tx.State.clusters = tx.State.clusters.Set(c.Name, c)
	tx.updateDirtySet(c)
}

// changesDNSAnswers reports whether replacing old with next may change the cluster's DNS answers.
// The argument old is nil for a new cluster.
func changesDNSAnswers(old, next *Cluster) bool {
	if old == nil || !haveSameDNSAnswers(old, next) {
		return true
	}
	// A DNS policy can give a degraded cluster a different TTL.
	hasDNSPolicy := next.Spec.PrimaryDNSPolicy.IsSet() || next.Spec.ReplicaDNSPolicy.IsSet()
	return hasDNSPolicy && old.IsDegraded() != next.IsDegraded()
}

// updateDirtySet adds a cluster to, or removes it from, the set of clusters that the Raft leader
// has to evaluate. A cluster is in the set while its primary's lease has ended or its renewal is
// late, while a former primary may still be running, or if its kind asks for that.
func (tx Tx) updateDirtySet(c *Cluster) {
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

// CopyCluster returns a copy of a cluster that may be changed and then published with [Tx.Put]. The
// copy is shallow, so its slices, maps and pointers must be replaced and never modified in place.
func (tx Tx) CopyCluster(name string) *Cluster {
	c := *tx.State.Cluster(name)
	return &c
}
