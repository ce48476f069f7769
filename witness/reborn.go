package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"quorate/witness/cluster/corosync/vote"
)

// Reborn turns the state of a witness cluster, as a backup or a single survivor
// has it, into the first one of a new cluster. It is applied before that cluster
// has a log, and never proposed. Its index is that of [State.Beginning], from which
// all epochs and the revision of the keys go on: nobody has seen these, whatever was
// decided since the state was written. What the state says of holders is old, so
// nobody is one any more; docs/backup.md has the reason for each part.
type Reborn struct {
	ClusterID uint64 `json:"id"` // new: witnesses of the old cluster are refused
	Level     int    `json:"level"`
	From      string `json:"from"` // what it was made from, in words
	By        string `json:"by,omitempty"`
	// Lost names the witnesses that a survivor goes on without; their names are
	// retired. Nil: everything is new, and so are the names.
	Lost []string `json:"lost,omitempty"`
	// Keys are the data keys, sealed to the first witness of the new cluster.
	Keys   []DataKey `json:"keys,omitempty"`
	Node   string    `json:"node,omitempty"`
	Public string    `json:"public,omitempty"` // key of Node
}

func (Reborn) kind() string { return "reborn" }

func (a *applier) reborn(c Reborn) {
	if c.ClusterID == 0 || c.ClusterID == a.s.ClusterID || a.s.ClusterID == 0 {
		a.res.Err = errorf(CodeInvalid, "a new life needs a state with a cluster, and another id for it")
		return
	}
	mustKnow(c.Level)
	if a.s.highest() >= a.e.Index {
		a.res.Err = errorf(CodeInvalid, "a new life needs an index above all numbers of the one before")
		return
	}
	old := a.s.ClusterID
	if a.s.Level < chainLevel && c.Level >= chainLevel {
		a.s.Level = c.Level
		a.startChain()
	}
	a.s.ClusterID, a.s.Level, a.s.Life = c.ClusterID, max(a.s.Level, c.Level), a.s.Life+1
	a.event(Event{Kind: "reborn", Level: LevelAlert, Text: fmt.Sprintf(
		"witness cluster %016x goes on as %016x, life %d, from %s, by %s: every epoch goes on from %d, no cluster has a holder until one shows itself",
		old, c.ClusterID, a.s.Life+1, c.From, orUnknown(c.By), a.e.Index)})
	a.newWitnesses(&c)
	a.s.Silent = nil
	a.forgetOrders()
	a.s.KV = a.s.KV.Reborn(int64(a.e.Index), a.s.stale)
	for id := range a.s.born.All() {
		a.s.born = a.s.born.Delete(id)
	}
	for id := range a.s.rests.All() {
		a.s.rests = a.s.rests.Delete(id)
	}
	for name, h := range a.s.hosts.All() {
		next := *h
		next.Signals, next.Paths, next.Trust = nil, nil, nil // seen by witnesses of before; "fenced" stays until it is seen on
		a.s.hosts = a.s.hosts.Set(name, &next)
	}
	for name, old := range a.s.clusters.All() {
		next := *old
		a.vacate(&next, c.From)
		a.s.clusters = a.s.clusters.Set(name, &next) // no step of a cluster that assertStep knows
		a.attend(&next)
	}
	for name, old := range a.s.retired.All() {
		next := *old
		next.Epoch = a.e.Index
		a.s.retired = a.s.retired.Set(name, &next)
	}
	for name, f := range a.s.foreign.All() { // somebody may have written it since
		next := *f
		next.Index, next.Done = 0, false
		a.s.foreign = a.s.foreign.Set(name, &next)
	}
	a.doubtZoneKeys()
	a.s.serials.begin(a.s.Serial(), a.e.Index)
	a.s.DNSIndex = a.e.Index
}

// newWitnesses forgets the witnesses of before, or those that are lost.
func (a *applier) newWitnesses(c *Reborn) {
	for name, g := range a.s.signers.All() {
		if g.InUse() == nil || c.Lost != nil && !slices.Contains(c.Lost, name) {
			continue
		}
		next := *g
		next.Keys = slices.Clone(g.Keys)
		next.Keys[len(next.Keys)-1].Until = a.e.Index
		a.s.signers = a.s.signers.Set(name, &next)
	}
	if c.Lost != nil {
		for _, name := range c.Lost {
			a.retire(name)
			a.leaveAddress(name, a.s.MovedTo(name), "")
		}
		return
	}
	a.forgetSights(func(string) bool { return true })
	for hash := range a.s.invites.All() {
		a.s.invites = a.s.invites.Delete(hash)
	}
	for name := range a.s.nodeKeys.All() {
		a.s.nodeKeys = a.s.nodeKeys.Delete(name)
	}
	a.s.former = nil // the names may be those of other machines now
	// Who was removed stays out: the same authority signed their certificates.
	a.s.removed = a.s.removed.Delete(c.Node)
	a.s.nodeKeys = a.s.nodeKeys.Set(c.Node, c.Public)
	a.s.dataKeys = c.Keys
}

// forgetOrders ends what was under way: it is not known whether it was done, and
// nobody does it now.
func (a *applier) forgetOrders() {
	const why = "the witnesses were restored: whether it was done is not known, and nobody goes on with it; ask again if it is still wanted"
	for _, act := range a.s.PendingActions() {
		next := *act
		next.Outcome, next.Grade, next.Reason, next.Ended = Unknown, GradeUnknown, why, a.s.Now
		a.s.actions = a.s.actions.Set(next.ID, &next)
		a.s.waiting = a.s.waiting.Delete(next.ID)
	}
	for id := range a.s.open.All() {
		a.endRequest(id, StatusFailed, "", why)
	}
}

// stale names keys of Patroni that speak of a moment: an order to switch over, who
// was in sync, who took part in failsafe mode. Whoever leads writes them anew; old
// ones would keep the best replica from taking over, or move the primary.
func (s *State) stale(key string) bool {
	name, rest := s.bound(key)
	return name != "" && (rest == "failover" || rest == "sync" || rest == "failsafe" || rest == "leader" || strings.HasPrefix(rest, "members/"))
}

// vacate makes a cluster that nobody holds, under an epoch that nobody has seen.
func (a *applier) vacate(c *Cluster, from string) {
	if run := c.Current(); run != nil {
		a.phase(c, "restored", "the witnesses were restored from "+from)
		a.editRun(c, func(r *Run) { r.State = RunFailed })
	}
	c.Epoch, c.Version = a.e.Index, a.e.Index
	c.Release = &Release{Epoch: c.Epoch, Member: c.Holder, Grade: GradeRestored, Index: a.e.Index, At: a.s.Now, Reason: "the witnesses were restored from " + from}
	if c.Holder != "" {
		c.Last = c.Holder
	}
	c.Holder, c.HolderHost, c.HolderLease, c.HolderSince = "", "", 0, 0
	c.Guard, c.Overdue, c.Would, c.Switch, c.Members = nil, nil, 0, "", nil
	if c.Quorum != nil {
		c.Quorum = c.Quorum.reborn(c.Spec, a.e.Index)
		return
	}
	if c.Spec.Guarded() {
		c.Settle = a.s.Now + selfDemotion(c.Settings)
	}
}

// selfDemotion is how long a primary may go on that has lost the witnesses:
// Patroni's ttl, with a margin for clocks and a slow loop.
func selfDemotion(p PatroniSetting) Time {
	ttl := min(p.TTL, 3600)
	if ttl <= 0 {
		ttl = 30
	}
	return time.Duration(ttl)*time.Second*11/10 + 5*time.Second
}

// maySettle keeps replicas from taking a cluster over after a restore, as long as
// a primary that the state does not know may still be running. Time alone proves
// nothing: PostgreSQL may go on without its Patroni. So each other member has to
// say itself that it is none, or its host has to be off.
func (s *State) maySettle(c *Cluster, member string) *Error {
	if c.Settle == 0 {
		return nil
	}
	if m := c.MemberNamed(member); m != nil && m.leads() {
		return nil
	}
	if s.Now >= c.Settle {
		for _, other := range c.Spec.Members {
			m := c.MemberNamed(other.Name)
			if other.Name != member && !s.Host(other.Host).Fenced && (m == nil || m.leads()) {
				return refusedf("grant.restored", "the witnesses were restored, and %[1]s may still run as the primary of %[2]s: start its Patroni, or have it off (`witnessctl fence off %[3]s`, or `fence confirm-off %[3]s` if you know that it is)", other.Name, c.Name, other.Host)
			}
		}
		return nil
	}
	return refusedf("grant.restored", "the witnesses were restored, and a primary of %s that they do not know may still run: %s, which is none, can take over in %s", c.Name, member, (c.Settle - s.Now).Round(time.Second))
}

// leads says whether a member calls itself the primary.
func (m *Member) leads() bool {
	return m.Role == "master" || m.Role == "primary" || m.Role == "standby_leader"
}

// defaultHeartbeat is corosync's own quorum.device.timeout, in ms.
const defaultHeartbeat = 10_000

// reborn returns the vote as if the connections of all nodes had just been
// dropped: each may count an ACK of before, until it answers, or its client has
// surely given up, or it is proven off.
func (q *Quorum) reborn(spec *ClusterSpec, index uint64) *Quorum {
	next := &Quorum{Algorithm: q.Algorithm, TieBreaker: q.TieBreaker, Orders: q.Orders}
	slowest := uint32(defaultHeartbeat)
	for i := range q.Nodes {
		if s, g := q.Nodes[i].Session, q.Nodes[i].Gone; s != nil {
			slowest = max(slowest, s.Heartbeat)
		} else if g != nil {
			slowest = max(slowest, g.Heartbeat)
		}
	}
	sticky := spec.sticky(q.Algorithm) || q.Algorithm == vote.Test
	for i := range spec.Members {
		n := next.grow(spec.Members[i].Node)
		n.May, n.Gone = true, &QuorumGone{Index: index, Cause: GoneDropped, Heartbeat: slowest, Sticky: sticky}
	}
	return next
}
