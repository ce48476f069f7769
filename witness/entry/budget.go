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
	holderEvents      = allowance{"primary-events", "primary-change events", 200, time.Minute}
	otherEvents       = allowance{"events", "events", 300, time.Minute}
	LeaderChangeLimit = allowance{"leader-changes", "changes to the leader key", 500, time.Second}
	MemberChangeLimit = allowance{"member-changes", "changes to members and settings", 500, time.Second}

	// CommandQuota is the quota of one principal for one cluster. A command causes a few events, so a
	// whole burst stays well below keepEvents.
	CommandQuota = allowance{"commands", "commands", 150, 30 * time.Second}
)

// TokenBucket is what one owner has used of one allowance.
type TokenBucket struct {
	Name     string `json:"name"`
	FullAt   Time   `json:"full"`               // when all of it is there again
	Omitted  int    `json:"left_out,omitempty"` // events since the last one that was recorded
	Notified bool   `json:"told,omitempty"`     // an event says that it ran out, since it was last full
}

// MaxClientText bounds a text of the history in which an owner has a say, in bytes.
const MaxClientText = 2000

func (al allowance) of(owner string) string { return al.key + "/" + owner }

// spend returns a budget after one more was taken, if there was one.
func (s *Log) spend(al allowance, owner string) (b TokenBucket, ok bool) {
	b, _ = s.budgets.Get(al.of(owner))
	if b.Name = al.of(owner); b.FullAt <= s.Now {
		b.FullAt, b.Notified = s.Now, false
	}
	if ok = b.FullAt.Sub(s.Now) <= (al.burst-1)*al.every; ok {
		b.FullAt = b.FullAt.Add(al.every)
	}
	return b, ok
}

// ResetRateLimits gives a cluster its budgets back when the witnesses have moved it: the successor is granted, and that is recorded.
func (tx *Tx) ResetRateLimits(cluster string) {
	for _, al := range []allowance{holderEvents, otherEvents, LeaderChangeLimit, MemberChangeLimit} {
		if b, ok := tx.State.budgets.Get(al.of("cluster " + cluster)); ok {
			b.FullAt = 0
			tx.State.budgets = tx.State.budgets.Set(b.Name, b)
		}
	}
}

// PruneRateLimits forgets those that are full, and with them owners that are no more.
func (tx *Tx) PruneRateLimits() {
	for name, b := range tx.State.budgets.All() {
		if b.FullAt <= tx.State.Now && b.Omitted == 0 {
			tx.State.budgets = tx.State.budgets.Delete(name)
		}
	}
}

// Emit records something that happened, or counts it if its owner has caused too many; cluster, host and text are its own.
func (tx *Tx) Emit(ev Event) {
	owner := tx.Hooks.EventOwner(ev)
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
		ev.Message = ev.Message.Truncate(MaxClientText)
		ev.Omitted = b.Omitted
		b.Omitted = 0
		tx.record(ev)
	} else if b.Omitted++; !b.Notified {
		b.Notified = true
		tx.record(Event{
			Kind: "events-omitted", Severity: SeverityAlert, Cluster: ev.Cluster, Rule: "budget.events",
			Message: message.New("log.events-omitted", "quota", al.key, "source", owner),
		})
	}
	tx.State.budgets = tx.State.budgets.Set(b.Name, b)
}

// TruncateClientText bounds a text in which an owner has a say.
func (tx *Tx) TruncateClientText(s string) string {
	return textutil.Truncate(s, MaxClientText)
}

// TakeToken takes one from a budget, if there is one, and returns the name of the budget.
func (tx *Tx) TakeToken(al allowance, owner string) (name string, ok bool) {
	b, ok := tx.State.spend(al, owner)
	if ok {
		tx.State.budgets = tx.State.budgets.Set(b.Name, b)
	}
	return al.what + " of " + owner, ok
}

// RateLimitDelay returns how long an owner has to wait until its budget has room again, or 0.
func (s *Log) RateLimitDelay(al allowance, owner string, now Time) time.Duration {
	b, _ := s.budgets.Get(al.of(owner))
	return max(0, b.FullAt.Sub(now)-(al.burst-1)*al.every)
}
