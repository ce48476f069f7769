package witness

import "fmt"

// MemberCmd records a change of membership, who wanted it and why. Raft keeps the
// membership itself; the state keeps what has to outlive it: the names that were
// removed. A "remove" is recorded before it is done, so that a crash in between
// leaves a name that cannot come back, and a removal that can be repeated.
type MemberCmd struct {
	Op     string `json:"op"` // one of MemberAdd, MemberRemove, MemberPromote, MemberDemote, MemberUpdate
	Name   string `json:"name"`
	Peer   string `json:"peer,omitempty"`
	From   string `json:"from,omitempty"` // update, remove: the peer address that it had
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	Rule   string `json:"rule,omitempty"` // that was overridden
}

func (MemberCmd) kind() string { return "member" }

func (c MemberCmd) asked() (by, what string) { return c.By, c.Op + " of witness " + c.Name }

var _ petition = MemberCmd{}

// MemberLead records that somebody let another witness lead.
const MemberLead = "lead"

// maxRemoved bounds the names that are remembered; the oldest falls out.
const maxRemoved = 1000

type removedName struct {
	Name  string `json:"name"`
	Index uint64 `json:"index"`
}

// Removed returns the entry with which the witness called name was removed; 0 =
// none of that name was.
func (s *State) Removed(name string) uint64 { i, _ := s.removed.Get(name); return i }

func (a *applier) member(c MemberCmd) {
	if c.Name == "" || len(c.Name) > 63 {
		a.res.Err = errorf(CodeInvalid, "a witness has a name of 1 to 63 bytes")
		return
	}
	ev := Event{Kind: "member-" + c.Op, Level: LevelWarn, Rule: c.Rule}
	switch c.Op {
	case MemberAdd:
		if at := a.s.Removed(c.Name); at != 0 {
			a.res.Err = refusedf("member.name", "a witness called %q was removed at entry %d: give the new one a name that was never used", c.Name, at)
			return
		}
		ev.Text = fmt.Sprintf("witness %s at %s is taken in, without a vote until it has the log", c.Name, c.Peer)
	case MemberUpdate:
		ev.Text = fmt.Sprintf("witness %s is at %s from here on", c.Name, c.Peer) + a.leaveAddress(c.Name, c.From, c.Peer)
	case MemberPromote:
		ev.Text = fmt.Sprintf("witness %s has the log and is given a vote", c.Name)
	case MemberDemote:
		ev.Text = fmt.Sprintf("witness %s loses its vote", c.Name)
	case MemberRemove:
		a.retire(c.Name)
		a.leaveAddress(c.Name, c.From, "")
		a.excuse(c.Name)
		a.s.nodeKeys = a.s.nodeKeys.Delete(c.Name) // nothing is sealed to it any more
		ev.Text = fmt.Sprintf("witness %s is removed for good", c.Name)
	case MemberLead:
		ev.Level, ev.Text = LevelInfo, fmt.Sprintf("witness %s leads", c.Name)
	default:
		a.res.Err = errorf(CodeInvalid, "%q is no change of membership", c.Op)
		return
	}
	ev.Text += ", by " + orUnknown(c.By) + a.because(c.Reason)
	a.event(ev)
}

// retire keeps the name of a removed witness from ever being used again.
func (a *applier) retire(name string) {
	if a.s.Removed(name) != 0 {
		return
	}
	if a.s.removed.Len() >= maxRemoved {
		oldest, first := "", a.e.Index
		for n, at := range a.s.removed.All() {
			if at < first {
				oldest, first = n, at
			}
		}
		a.s.removed = a.s.removed.Delete(oldest)
	}
	a.s.removed = a.s.removed.Set(name, a.e.Index)
	a.forgetSights(func(witness string) bool { return witness == name })
}
