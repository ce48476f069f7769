package cluster

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Kind is all in which one kind of cluster differs from the next. What they share, they cannot change: an epoch rises by one
// with each grant, a plan is checked before it counts, only a proof unlocks.
//
// A kind has no state: what it keeps of a cluster is Cluster.Own. Judge, Resting, MayOff, Switchover, Health and WayOut run outside
// the log, and may change between versions. The others run inside Apply, on every witness, or tell it something: they change with
// a feature level only. A member that is passed in by name is a declared one.
type Kind interface {
	// Name is what `kind:` says in the configuration.
	Name() string
	// Commands returns the commands that only this kind has.
	Commands() []entry.Row[Tx]

	// Validate adds the faults of a declaration, which stands at path.
	Validate(v *host.Validator, path string, spec *ClusterSpec)
	// Guarded says whether the leader key is kept until its holder is proven off.
	Guarded(spec *ClusterSpec) bool
	// Fences says whether the witnesses ever power a loser off.
	Fences(spec *ClusterSpec) bool

	// Adopt begins to manage a new cluster, and puts it.
	Adopt(tx Tx, c *Cluster)
	// Redeclare changes a copy that has a new Spec; the caller puts it.
	Redeclare(tx Tx, c *Cluster)
	// MayDrop says why a cluster has to stay declared, or returns nil.
	MayDrop(c *Cluster) *entry.Error
	// Restore changes a copy that has lost its holder to a restore: anybody may still take itself for it.
	Restore(tx Tx, c *Cluster)
	// Load reads Own of a snapshot, which is empty if there was none; false if it is not of this kind.
	Load(c *Cluster, own []byte) bool

	// Dirty says whether Judge may come to a plan though no lease is dead or late. Others are not looked at.
	Dirty(s *Registry, c *Cluster) bool
	// Resting says, without the words that Judge finds for it, that no plan can follow now.
	Resting(v View, c *Cluster) bool
	// Judge evaluates all rules, settles the verdict, and proposes what follows.
	Judge(j *Judge)
	// MayOff has the rules for a power-off that somebody asks for.
	MayOff(q *RequestJudge, c *Cluster, member string) bool
	// Switchover plans one, or refuses it.
	Switchover(q *RequestJudge, c *Cluster)
	// CheckFence refuses a power-off that nobody asked for, unless the state itself shows its cause.
	CheckFence(s *Registry, c *Cluster, p *Plan, item *PlanItem) *entry.Error
	// Obsolete says why such a power-off has lost its cause since it was planned, or "".
	Obsolete(c *Cluster, host string) string
	// ProvenOff follows the proof that the host of a member is off, in the entry that brings it. c is not a copy.
	ProvenOff(tx Tx, c *Cluster, member string, how Release)
	// Unproven follows a power-off that proved nothing. c is not a copy.
	Unproven(tx Tx, c *Cluster, member string)

	// Status and Standing say how things are with a cluster, and with one member.
	Status(c *Cluster) Status
	Standing(s *Registry, c *Cluster, member string) Standing
	// Link words the connection of a member, if its kind knows of connections.
	Link(c *Cluster, member string) Link
	// Votes says whether a host is on the side that holds the vote. Only that side may ask for a power-off: then there is no
	// fence race, and whoever lost cannot shoot whoever won.
	Votes(s *Registry, c *Cluster, host string) (holds bool, why string)
	// Leading returns for how long a member may still take itself for the holder, though no witness hears it.
	Leading(s *Registry, c *Cluster, member string, now entry.Time) entry.Time

	// Health says how protected a cluster is, and WayOut adds what a person has to do for it.
	Health(v View, c *Cluster) health.Health
	WayOut(v View, w *Guide)
	// ProofCost says what it costs that a fence device was never seen to follow its host; "" if nothing.
	ProofCost(c *Cluster) string

	// StepFault says which safety rule of its own a change would break, or "". The witness stops then.
	StepFault(old, next *Cluster) string
	// Faults returns what is wrong after a whole entry, for the simulator. old is nil if there is nothing to compare with.
	Faults(s *Registry, old, c *Cluster) []string
}

// Keyed is a kind whose members keep keys below Spec.Prefix, and whose holder lives by a lease: see [Leased].
type Keyed interface {
	Kind
	Roles
	// KeyChanged follows any key but the leader key; rest is its name below the prefix.
	KeyChanged(tx Tx, name, rest string, ev *kv.Event)
	// MayGrant says why a declared member whose host is not fenced may not take the vacant leader key, or returns nil.
	MayGrant(s *Registry, c *Cluster, member string) *entry.Error
	// SpeaksEtcd says whether members write the keys themselves. If not, nobody may, and its clusters may share hosts.
	SpeaksEtcd() bool
}

// Roles says which member clients are sent to. The methods of [Registry] with these names say what each means.
type Roles interface {
	Leads(s *Registry, c *Cluster) string
	Standby(s *Registry, c *Cluster) bool
	Answers(s *Registry, c *Cluster, check string) func(member string) bool
	Unfit(s *Registry, c *Cluster, m *Member) string
}

// Status is how things are with a cluster, as far as that follows from the state alone.
type Status struct {
	Deciding bool // its members do not agree yet who is with whom
	Moving   bool // the vote is being withdrawn from the holder: nobody is named
	Degraded bool // it has no holder, or lacks a member
	InUse    bool // anybody holds it, or could
	InTouch  int  // members that talk to the witnesses, declared or not
}

// Standing is how things are with one member.
type Standing struct {
	Holds    bool // it is the holder, or a part of it; its lease may be dead
	InTouch  bool
	Since    uint64 // entry with which its present life began to report: a proof from before is of another life; 0 = none
	Attempts int    // power-offs that proved nothing, if it has no pending fence to count them
}

// Link is the connection of a member to the witnesses, for people.
type Link struct {
	State string
	Unfit string // why it could not take over without one
	Alive string // why its host is surely on, whatever a person confirms; "" without a connection
}

// Kinds are all kinds that there are.
type Kinds []Kind

// Of returns the kind of a declared cluster. One that does not exist is checked as if it were the first.
func (all Kinds) Of(spec *ClusterSpec) Kind {
	return all[max(0, slices.IndexFunc(all, func(k Kind) bool { return k.Name() == spec.Kind }))]
}

// Names returns what `kind:` may say.
func (all Kinds) Names() (names []string) {
	for _, k := range all {
		names = append(names, k.Name())
	}
	return names
}

// Prefix returns below which prefix the keys of a cluster lie; "" if its kind has none.
func (all Kinds) Prefix(spec *ClusterSpec) string {
	if _, keyed := all.Of(spec).(Keyed); !keyed {
		return ""
	}
	return spec.Prefix()
}

func (s *Registry) guarded(spec *ClusterSpec) bool { return s.Kinds.Of(spec).Guarded(spec) }

// Guarded says whether the leader key is kept until its holder is proven off.
func (c *Cluster) Guarded() bool { return c.kind.Guarded(c.Spec) }

// Leased says whether the holder is one member, who lives by a lease.
func (c *Cluster) Leased() bool {
	_, ok := c.kind.(Keyed)
	return ok
}

// SpeaksEtcd says whether its members are clients of the etcd API.
func (c *Cluster) SpeaksEtcd() bool { return c.Leased() && c.kind.(Keyed).SpeaksEtcd() }

// Moving says whether the vote is being withdrawn from the holder.
func (c *Cluster) Moving() bool { return !c.Leased() && c.kind.Status(c).Moving }

// Kind returns its kind.
func (c *Cluster) Kind() Kind { return c.kind }
