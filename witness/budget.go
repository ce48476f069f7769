package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"quorate/witness/kv"
)

// Events and the answers of DNS are kept and computed for all together. What one owner causes of them has a budget, so
// that a cluster that flaps neither pushes the history of others out nor keeps the name servers busy.

// allowance is a token bucket: so many at once, and one more each time.
type allowance struct {
	what  string
	burst Time
	every Time
}

// Who holds a cluster counts apart, so that no noise hides or hinders a change of that.
var (
	holderEvents = allowance{"events about the holder", 200, time.Minute}
	otherEvents  = allowance{"events", 300, time.Minute}
	holderMoves  = allowance{"changes of the leader key", 500, time.Second}
	otherMoves   = allowance{"changes of members and settings", 500, time.Second}
)

// budget is what one owner has used of one allowance.
type budget struct {
	Name    string `json:"name"`
	Full    Time   `json:"full"`               // when all of it is there again
	LeftOut int    `json:"left_out,omitempty"` // events since the last one that was recorded
	Told    bool   `json:"told,omitempty"`     // an event says that it ran out, since it was last full
}

// maxQuoted bounds a text of the history in which an owner has a say, in bytes.
const maxQuoted = 2000

func (al allowance) of(owner string) string { return al.what + " of " + owner }

// spend returns a budget after one more was taken, if there was one.
func (s *State) spend(al allowance, owner string) (b budget, ok bool) {
	b, _ = s.budgets.Get(al.of(owner))
	if b.Name = al.of(owner); b.Full <= s.Now {
		b.Full, b.Told = s.Now, false
	}
	if ok = b.Full-s.Now <= (al.burst-1)*al.every; ok {
		b.Full += al.every
	}
	return b, ok
}

// refill gives a cluster its budgets back when the witnesses have moved it: the successor is granted, and that is recorded.
func (a *applier) refill(cluster string) {
	for _, al := range []allowance{holderEvents, otherEvents, holderMoves, otherMoves} {
		if b, ok := a.s.budgets.Get(al.of("cluster " + cluster)); ok {
			b.Full = 0
			a.s.budgets = a.s.budgets.Set(b.Name, b)
		}
	}
}

// pruneBudgets forgets those that are full, and with them owners that are no more.
func (a *applier) pruneBudgets() {
	for name, b := range a.s.budgets.All() {
		if b.Full <= a.s.Now && b.LeftOut == 0 {
			a.s.budgets = a.s.budgets.Delete(name)
		}
	}
}

// causedBy returns who can make an event happen as often as they like; "" for what always is recorded: power actions, proofs,
// what people do, configuration and access.
func (a *applier) causedBy(ev *Event) string {
	if r := a.s.Request(ev.Request); r != nil {
		if strings.HasPrefix(ev.Kind, "requested-") || ev.Kind == "request-"+StatusRefused {
			return a.s.program(r.Principal)
		}
		return ""
	}
	switch c := a.e.Cmd.(type) {
	case WriteRecords:
		return "DNS key " + short(c.Key)
	case RequestCmd:
		return a.s.program(c.Request.Principal)
	case PlanCmd:
		if len(c.Plan.Actions) > 0 {
			return ""
		}
	case Observe:
		if ev.Kind != "signal" {
			return ""
		}
	case Txn, LeaseRevoke, LeaseExpire, QnetdCmd, QnetdExpire, QnetdAlert, WritesSeen, ForeignPlan, ForeignDone:
	default:
		return ""
	}
	if ev.Kind == "undeclared" {
		return "clusters that are not declared"
	}
	return either(ev.Cluster == "", "", "cluster "+ev.Cluster)
}

func (s *State) program(name string) string {
	p := s.Principal(name)
	return either(p != nil && p.Kind == Program && !p.Admin(), "program "+name, "")
}

// event records something that happened, or counts it if its owner has caused too many; cluster, host and text are its own.
func (a *applier) event(ev Event) {
	owner := a.causedBy(&ev)
	if owner == "" || a.s.Level < roomLevel {
		a.record(ev)
		return
	}
	al := otherEvents
	if slices.Contains([]string{"granted", "released", "lease-dead", "reinstated", "held", "no-successor"}, ev.Kind) {
		al = holderEvents
	}
	b, ok := a.s.spend(al, owner)
	if ok {
		if ev.Text = a.quoted(ev.Text); b.LeftOut > 0 {
			ev.Text += fmt.Sprintf(" (left out before this one: %d)", b.LeftOut)
		}
		b.LeftOut = 0
		a.record(ev)
	} else if b.LeftOut++; !b.Told {
		b.Told = true
		a.record(Event{Kind: "events-left-out", Level: LevelAlert, Cluster: ev.Cluster, Rule: "budget.events", Text: fmt.Sprintf(
			"there are too many %s: one a minute is recorded, and the others are counted; those before this one show what repeats, and has to be ended", b.Name)})
	}
	a.s.budgets = a.s.budgets.Set(b.Name, b)
}

func (a *applier) quoted(s string) string {
	if len(s) <= maxQuoted || a.s.Level < roomLevel {
		return s
	}
	return text([]byte(s[:maxQuoted])) + "…"
}

// payAnswers charges clusters for keys that have changed what DNS answers. The end of a lease is free: it only takes back
// what was paid for. The code is the one refusal that Patroni never takes for a success, and asks again after.
func (a *applier) payAnswers(evs []kv.Event) *Error {
	if a.s.Level < roomLevel || len(a.s.Config.Zones)+len(a.s.Config.Foreign) == 0 {
		return nil
	}
	for i := range evs {
		name, rest := a.s.bound(string(evs[i].KV.Key))
		if name == "" {
			continue
		}
		al := otherMoves
		if rest == "leader" {
			al = holderMoves
		}
		b, ok := a.s.spend(al, "cluster "+name)
		if !ok {
			return &Error{Code: CodeGuarded, Rule: "budget.answers", Msg: fmt.Sprintf("too many %s: each makes DNS compute its answers anew, and one a second is taken; find out what writes them", b.Name)}
		}
		a.s.budgets = a.s.budgets.Set(b.Name, b)
		break // once for all its keys, or many of them could never be deleted together
	}
	return nil
}

// crowding returns the owner who has most of some things; of equal ones, who got there first.
func crowding[T any](all []T, owner func(T) string) (most string) {
	count := map[string]int{}
	for _, item := range all {
		o := owner(item)
		if count[o]++; count[o] > count[most] {
			most = o
		}
	}
	return most
}
