package postgres

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// syncAge is for how long after the last sight of a primary its word counts that a standby is synchronous.
const syncAge = time.Minute

// survey is one look at all members.
type survey struct {
	at       time.Duration
	epoch    uint64
	primary  *server // as it was last seen in this epoch; nil = never
	alive    bool    // that was now
	trouble  error   // why not, if it did not answer
	others   []*server
	attempts []synthetic.Attempt
}

func (v *survey) member(name string) *server {
	if i := slices.IndexFunc(v.others, func(s *server) bool { return s.Member == name }); i >= 0 {
		return v.others[i]
	}
	return nil
}

// sender returns a primary's row for a member, or nil. Patroni gives each connection the member's name.
func (s *server) sender(member string) *sender {
	all := s.Senders
	if i := slices.IndexFunc(all, func(s sender) bool { return strings.EqualFold(s.Name, member) && s.State != "backup" }); i >= 0 {
		return &all[i]
	}
	return nil
}

// standby judges one member. The survey has a primary.
func (v *survey) standby(s *server) recovery.StandbyLag {
	out, has, row := recovery.StandbyLag{Member: s.Member}, s.Position, v.primary.sender(s.Member)
	switch {
	case s.Err != nil && row != nil && v.alive: // only this witness does not get there
		has = row.Flushed
	case s.Err != nil:
		out.IneligibleReason = "its PostgreSQL server is not responding: " + s.Err.Error()
	case !s.Standby:
		out.IneligibleReason = "it is running as a primary"
	default:
		out.IneligibleReason = fork(s, v.primary)
	}
	if out.IneligibleReason = textutil.TruncateDetail(out.IneligibleReason); out.IneligibleReason != "" { // it has words of the server
		return out
	}
	want, seen := v.primary.Position, v.primary.At
	waits := false // sync_state says "sync" also where synchronous_commit lets no commit wait
	for _, a := range slices.Backward(v.attempts) {
		if a.Result >= synthetic.Unreplicated {
			waits = a.Sync && a.Result == synthetic.Confirmed
			if !v.alive && a.Timeline == v.primary.Timeline { // the client has seen it later
				want, seen = max(want, a.Position), max(seen, a.Ended)
				waits = waits && has >= a.Position
			}
			break
		}
	}
	// In quorum mode no one standby has everything, unless it is the only one.
	out.Sync = waits && (v.alive || v.at-v.primary.At < syncAge) && row != nil && (row.Sync == "sync" || row.Sync == "quorum" &&
		!slices.ContainsFunc(v.primary.Senders, func(o sender) bool { return o.Sync == "quorum" && o != *row }))
	out.Lag, out.Measured = synthetic.ReplicaLag(v.attempts, v.primary.Timeline, has, seen)
	if out.LagBytes = want - min(has, want); out.LagBytes == 0 {
		out.Lag = 0
	}
	return out
}

// best returns the member with the least lag, or else any; "" if there is none.
func (v *survey) best() string {
	if len(v.others) == 0 {
		return ""
	}
	behind := func(s *server) uint64 {
		if b := v.standby(s); b.IneligibleReason == "" {
			return b.LagBytes
		}
		return ^uint64(0)
	}
	return slices.MinFunc(v.others, func(a, b *server) int { return cmp.Compare(behind(a), behind(b)) }).Member
}

// slotsAtRisk says which of the primary's failover slots a standby would not have after its promotion.
func slotsAtRisk(primary, s *server) (out []string) {
	for _, want := range primary.Slots {
		i := slices.IndexFunc(s.Slots, func(o slot) bool { return o.Name == want.Name })
		switch {
		case !want.Failover || want.Invalidated != "":
		case i < 0:
			out = append(out, want.Name+" is missing (check sync_replication_slots)")
		case !s.Slots[i].Synced:
			out = append(out, want.Name+" is left over from when this member was primary. The slot cannot be synchronized, "+
				"and would deliver changes twice after a promotion (drop the slot on this member)")
		case s.Slots[i].Invalidated != "":
			out = append(out, want.Name+" is invalidated: "+s.Slots[i].Invalidated)
		case s.Slots[i].Temporary:
			out = append(out, want.Name+" is still temporary and would be lost in a promotion (wait until its consumer advances the slot on the primary)")
		}
	}
	return out
}
