package lease

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// State is what the witnesses keep of a lease beside its holder: Cluster.KindState. It is immutable.
type State struct {
	Replicas []Replica    `json:"copies,omitempty"` // by member
	Latest   LatestWrites `json:"data,omitzero"`
	Previous LatestWrites `json:"before,omitzero"` // the last grant; it holds again if that was unused

	PromotionPosition  api.Position          `json:"base,omitempty"`   // of the holder at its grant
	SelfFencing        api.SelfFencingMethod `json:"guard,omitempty"`  // the weakest that the holder has said since then
	SelfFencingTimeout int64                 `json:"within,omitempty"` // and the longest

	// PrimaryOrigin is the origin of the session that was granted the lease last. It is kept here
	// because the holder's Copy is dropped when the member is configured on another host.
	PrimaryOrigin Origin      `json:"holder_origin,omitzero"`
	RebootClaim   RebootClaim `json:"reboot,omitempty"`

	// Maintenance is set while the cluster is in maintenance mode, and ResumedAt is when that last ended.
	// ResumedAt is reset when the primary has confirmed the end.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	ResumedAt   entry.Time   `json:"resumed_at,omitempty"`

	Failsafe Failsafe `json:"failsafe,omitzero"`

	Switchover    *Switchover `json:"move,omitempty"`
	FirstMemberAt entry.Time  `json:"open,omitempty"` // when the first member came; head starts before the first grant count from it
}

// LatestWrites says where the newest data is.
type LatestWrites struct {
	Epoch         uint64              `json:"epoch,omitempty"`  // whose holder wrote last; 0 for a service without data, or before the first grant
	Member        string              `json:"member,omitempty"` // who held it last
	Mode          api.ReplicationMode `json:"mode,omitempty"`
	ModeReported  bool                `json:"promised,omitempty"` // Mode is that holder's own word, and not assumed
	FinalPosition api.Position        `json:"final,omitempty"`    // all that it wrote, if it could tell after its end
	Graceful      bool                `json:"orderly,omitempty"`  // it told so with its release: no crash can have taken any of it

	// Promoted reports that the primary of this epoch has been seen to accept writes.
	Promoted bool `json:"promoted,omitempty"`
	// Unreplicated is that primary's [Report.Unreplicated]. It outlives the primary's session.
	Unreplicated string `json:"unreplicated,omitempty"`
}

// Replica is what is known of one member. It outlives its sessions.
type Replica struct {
	Member            string       `json:"member"`
	Session           int64        `json:"session,omitempty"` // its lease in the key space; 0 = none
	EndedSession      int64        `json:"ended,omitempty"`   // the one before, which a late call must not begin again
	Report            MemberReport `json:"report,omitzero"`
	ReportedAt        entry.Time   `json:"at,omitempty"`   // of that report
	LastSessionEpoch  uint64       `json:"met,omitempty"`  // the last epoch in which it had a session, and so may have followed
	LastFollowedEpoch uint64       `json:"line,omitempty"` // the last epoch that it has followed or held
	HighWaterMark     api.Position `json:"high,omitempty"` // the most that it had since: a server that restarts forgets what it had not applied

	Lag Lag `json:"lag,omitzero"`

	// Origin is the origin of the member's latest session, which may have ended.
	Origin Origin `json:"origin,omitzero"`
	// SharedCredential reports that the credential of that session is valid for other members too.
	SharedCredential bool     `json:"shared_credential,omitempty"`
	Conflict         Conflict `json:"conflict,omitzero"`
}

// Switchover is a person's wish for the next holder. It counts as long as its order is open: see move.
type Switchover struct {
	Request    uint64     `json:"request"`
	To         string     `json:"to"`
	Since      entry.Time `json:"since"`
	AcceptLoss bool       `json:"accept,omitempty"` // whatever it lacks
}

// StateOf returns the record of a lease.
func StateOf(c *cluster.Cluster) *State { return c.KindState.(*State) }

// move returns the wish that counts, or nil.
func move(c *cluster.Cluster) *Switchover {
	if m, run := StateOf(c).Switchover, c.CurrentTransition(); m != nil && run != nil && run.Request == m.Request {
		return m
	}
	return nil
}

// Replica returns what is known of a member; never nil.
func (r *State) Replica(member string) *Replica {
	if i, ok := r.find(member); ok {
		return &r.Replicas[i]
	}
	return &Replica{Member: member}
}

// hasHadSession reports whether any member has begun a session. A refused call begins none.
func (r *State) hasHadSession() bool {
	return slices.ContainsFunc(r.Replicas, func(m Replica) bool { return m.Session != 0 || m.EndedSession != 0 })
}

func (r *State) find(member string) (int, bool) {
	// slices.BinarySearchFunc would copy each large element that it compares.
	return sort.Find(len(r.Replicas), func(i int) int { return cmp.Compare(member, r.Replicas[i].Member) })
}

// edit gives a copied cluster a record that may be changed; positions are replaced, never written to.
func edit(c *cluster.Cluster) *State {
	r := *StateOf(c)
	r.Replicas, c.KindState = slices.Clone(r.Replicas), &r
	return &r
}

// note returns the copy of a member in an edited record, which has one then.
func (r *State) note(member string) *Replica {
	i, ok := r.find(member)
	if !ok {
		r.Replicas = slices.Insert(r.Replicas, i, Replica{Member: member})
	}
	return &r.Replicas[i]
}

// reach raises the most that a copy had to a position that is surely of its line.
func (m *Replica) reach(p api.Position) {
	high := maps.Clone(p)
	for history := range high {
		high[history] = max(m.HighWaterMark[history], p[history])
	}
	m.HighWaterMark = high
}

// show puts the sessions into the terms that all kinds share, for DNS and for lists.
func show(c *cluster.Cluster) {
	r := StateOf(c)
	c.Members, c.Position = nil, int64(r.Replica(r.Latest.Member).HighWaterMark.Sum())
	for _, m := range r.Replicas {
		if m.Session == 0 {
			continue
		}
		out := cluster.Member{
			Name: m.Member, Host: c.Spec.Member(m.Member).Host, Lease: m.Session, Role: "standby", State: textutil.Either(m.Report.Ready, "running", "not ready"),
		}
		if m.LastFollowedEpoch >= r.Latest.Epoch && r.Latest.Epoch > 0 {
			out.Role, out.Position = "replica", c.Position-int64(min(m.Report.Position.Lag(r.Replica(r.Latest.Member).HighWaterMark), uint64(c.Position)))
		}
		if m.Report.Primary {
			out.Role = "primary"
		}
		c.Members = append(c.Members, out)
	}
}
