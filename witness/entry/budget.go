package entry

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// Events and the answers of DNS are kept and computed for all together. What one owner causes of them has a budget, so
// that a cluster that flaps neither pushes the history of others out nor keeps the name servers busy.

// allowance is a token bucket: so many at once, and one more each time.
type allowance struct {
	key   string // It names the quota in the state.
	what  string // It names the quota in errors.
	burst time.Duration
	every time.Duration
}

// Who holds a cluster counts apart, so that no noise hides or hinders a change of that.
var (
	holderEvents = allowance{"primary-events", "primary-change events", 200, time.Minute}
	otherEvents  = allowance{"events", "events", 300, time.Minute}
	HolderMoves  = allowance{"leader-changes", "changes to the leader key", 500, time.Second}
	OtherMoves   = allowance{"member-changes", "changes to members and settings", 500, time.Second}

	// CommandQuota is the quota of one principal for one cluster. A command causes a few events, so a
	// whole burst stays well below keepEvents.
	CommandQuota = allowance{"commands", "commands", 150, 30 * time.Second}
)

// Budget is what one owner has used of one allowance.
type Budget struct {
	Name    string `json:"name"`
	Full    Time   `json:"full"`               // when all of it is there again
	LeftOut int    `json:"left_out,omitempty"` // events since the last one that was recorded
	Told    bool   `json:"told,omitempty"`     // an event says that it ran out, since it was last full
}

// MaxQuoted bounds a text of the history in which an owner has a say, in bytes.
const MaxQuoted = 2000

func (al allowance) of(owner string) string { return al.key + "/" + owner }

// spend returns a budget after one more was taken, if there was one.
func (s *Log) spend(al allowance, owner string) (b Budget, ok bool) {
	b, _ = s.budgets.Get(al.of(owner))
	if b.Name = al.of(owner); b.Full <= s.Now {
		b.Full, b.Told = s.Now, false
	}
	if ok = b.Full.Sub(s.Now) <= (al.burst-1)*al.every; ok {
		b.Full = b.Full.Add(al.every)
	}
	return b, ok
}

// Refill gives a cluster its budgets back when the witnesses have moved it: the successor is granted, and that is recorded.
func (tx *Tx) Refill(cluster string) {
	for _, al := range []allowance{holderEvents, otherEvents, HolderMoves, OtherMoves} {
		if b, ok := tx.State.budgets.Get(al.of("cluster " + cluster)); ok {
			b.Full = 0
			tx.State.budgets = tx.State.budgets.Set(b.Name, b)
		}
	}
}

// PruneBudgets forgets those that are full, and with them owners that are no more.
func (tx *Tx) PruneBudgets() {
	for name, b := range tx.State.budgets.All() {
		if b.Full <= tx.State.Now && b.LeftOut == 0 {
			tx.State.budgets = tx.State.budgets.Delete(name)
		}
	}
}

// Event records something that happened, or counts it if its owner has caused too many; cluster, host and text are its own.
func (tx *Tx) Event(ev Event) {
	owner := tx.Rooms.CausedBy(ev)
	if owner == "" {
		tx.record(ev)
		return
	}
	al := otherEvents
	if slices.Contains([]string{"promoted", "released", "lease-lost", "reinstated", "blocked", "no-successor"}, ev.Kind) {
		al = holderEvents
	}
	b, ok := tx.State.spend(al, owner)
	if ok {
		ev.Message = ev.Message.Truncate(MaxQuoted)
		ev.Omitted = b.LeftOut
		b.LeftOut = 0
		tx.record(ev)
	} else if b.LeftOut++; !b.Told {
		b.Told = true
		tx.record(Event{
			Kind: "events-omitted", Level: LevelAlert, Cluster: ev.Cluster, Rule: "budget.events",
			Message: message.New("log.events-omitted", "quota", al.key, "source", owner),
		})
	}
	tx.State.budgets = tx.State.budgets.Set(b.Name, b)
}

// Quoted bounds a text in which an owner has a say.
func (tx *Tx) Quoted(s string) string {
	return textutil.Truncate(s, MaxQuoted)
}

// Pay takes one from a budget, if there is one, and returns the name of the budget.
func (tx *Tx) Pay(al allowance, owner string) (name string, ok bool) {
	b, ok := tx.State.spend(al, owner)
	if ok {
		tx.State.budgets = tx.State.budgets.Set(b.Name, b)
	}
	return al.what + " of " + owner, ok
}

// Wait returns how long an owner has to wait until its budget has room again, or 0.
func (s *Log) Wait(al allowance, owner string, now Time) time.Duration {
	b, _ := s.budgets.Get(al.of(owner))
	return max(0, b.Full.Sub(now)-(al.burst-1)*al.every)
}
