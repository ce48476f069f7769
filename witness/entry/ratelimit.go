package entry

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
)

// All clusters share the event history and the computation of DNS answers. The events and changes
// that one owner, such as a cluster or a principal, can cause are therefore rate limited. A
// flapping cluster can then neither push out the history of other clusters nor keep the name
// servers busy.

// rateLimit holds the parameters of a token bucket: up to burst tokens can be taken at once, and
// one token is added per refillInterval.
type rateLimit struct {
	key         string // It names the quota in the state.
	description string // It names the quota in errors.
	// burst is a count of tokens. It is a Duration only so that it can be multiplied by one.
	burst          time.Duration
	refillInterval time.Duration
}

// Changes of the primary have their own limits, so that other activity can neither hide nor block
// them.
var (
	primaryEventLimit = rateLimit{"primary-events", "primary-change events", 200, time.Minute}
	otherEventLimit   = rateLimit{"events", "events", 300, time.Minute}
	// LeaderChangeLimit limits the changes to the key that names the primary of a cluster.
	LeaderChangeLimit = rateLimit{"leader-changes", "changes to the leader key", 500, time.Second}
	// MemberChangeLimit limits the changes to the members and settings of a cluster.
	MemberChangeLimit = rateLimit{"member-changes", "changes to members and settings", 500, time.Second}

	// CommandQuota is the quota of one principal for one cluster. A command causes a few events, so
	// a whole burst stays well below retainedEvents.
	CommandQuota = rateLimit{"commands", "commands", 150, 30 * time.Second}
)

// TokenBucket records how much of one rate limit one owner has used. Instead of a token count, it
// stores the time at which the bucket is full again.
type TokenBucket struct {
	Name    string `json:"name"`
	FullAt  Time   `json:"full"`               // The cluster time at which the bucket is full again.
	Omitted int    `json:"left_out,omitempty"` // The number of events dropped since the last recorded one.
	// Notified is true if an event has reported the empty bucket since it was last full.
	Notified bool `json:"told,omitempty"`
}

// MaxClientText is the maximum length in bytes of a text in the event history that a client can
// influence.
const MaxClientText = 2000

// bucketName returns the key under which the state stores the owner's bucket for this limit.
func (limit rateLimit) bucketName(owner string) string { return limit.key + "/" + owner }

// bucketAfterTake returns the owner's bucket as it would be after taking one token. If the bucket
// is empty, it takes nothing and ok is false. The state is not changed, so the caller has to store
// the bucket.
func (s *Log) bucketAfterTake(limit rateLimit, owner string) (bucket TokenBucket, ok bool) {
	bucket, _ = s.buckets.Get(limit.bucketName(owner))
	bucket.Name = limit.bucketName(owner)
	if bucket.FullAt <= s.Now {
		bucket.FullAt = s.Now
		bucket.Notified = false
	}
	// Each missing token puts FullAt one interval further into the future. A token is left if at
	// most burst-1 are missing.
	ok = bucket.FullAt.Sub(s.Now) <= (limit.burst-1)*limit.refillInterval
	if ok {
		bucket.FullAt = bucket.FullAt.Add(limit.refillInterval)
	}
	return bucket, ok
}

// ResetRateLimits refills all buckets of a cluster. It is called when the witnesses move the
// primary, so that no rate limit blocks the promotion of the successor or drops its events.
func (tx *Tx) ResetRateLimits(cluster string) {
	for _, limit := range []rateLimit{primaryEventLimit, otherEventLimit, LeaderChangeLimit, MemberChangeLimit} {
		if b, ok := tx.State.buckets.Get(limit.bucketName("cluster " + cluster)); ok {
			b.FullAt = 0
			tx.State.buckets = tx.State.buckets.Set(b.Name, b)
		}
	}
}

// PruneRateLimits deletes the buckets that are full and have no dropped events to report. This also
// removes the buckets of owners that no longer exist.
func (tx *Tx) PruneRateLimits() {
	for name, b := range tx.State.buckets.All() {
		if b.FullAt <= tx.State.Now && b.Omitted == 0 {
			tx.State.buckets = tx.State.buckets.Delete(name)
		}
	}
}

// Each cluster that starts leaves several buckets behind. If there are more than manyBuckets, they
// are pruned once per pruneInterval of cluster time.
const (
	manyBuckets   = 1000
	pruneInterval = 30 * time.Second
)

// PruneRateLimitsIfDue calls [Tx.PruneRateLimits] regularly while there are many buckets.
// previous is the cluster time of the entry before the current one.
func (tx *Tx) PruneRateLimitsIfDue(previous Time) {
	isNewInterval := previous.Sub(0)/pruneInterval != tx.State.Now.Sub(0)/pruneInterval
	if isNewInterval && tx.State.buckets.Len() > manyBuckets {
		tx.PruneRateLimits()
	}
}

// Emit records an event, subject to the rate limit of its owner. An event without an owner is
// always recorded. The caller sets the fields that describe the event, such as its cluster, host
// and message. The sequence number, time and author are filled in.
//
// Over the limit, the event is only counted, and the next recorded event carries the count. The
// first dropped event since the bucket was full is replaced by an "events-omitted" alert.
func (tx *Tx) Emit(ev Event) {
	owner := tx.Hooks.EventOwner(ev)
	if owner == "" {
		tx.recordEvent(ev)
		return
	}
	limit := otherEventLimit
	if slices.Contains([]string{"promoted", "released", "lease-lost", "reinstated", "blocked", "no-successor"},
		ev.Kind) {
		limit = primaryEventLimit
	}
	bucket, ok := tx.State.bucketAfterTake(limit, owner)
	if ok {
		ev.Message = ev.Message.Truncate(MaxClientText)
		ev.Omitted = bucket.Omitted
		bucket.Omitted = 0
		tx.recordEvent(ev)
	} else {
		bucket.Omitted++
		if !bucket.Notified {
			bucket.Notified = true
			tx.recordEvent(Event{
				Kind: "events-omitted", Severity: SeverityAlert, Cluster: ev.Cluster, Rule: "budget.events",
				Message: message.New("log.events-omitted", "quota", limit.key, "source", owner),
			})
		}
	}
	tx.State.buckets = tx.State.buckets.Set(bucket.Name, bucket)
}

// TruncateClientText shortens a text that a client can influence to [MaxClientText] bytes.
func (tx *Tx) TruncateClientText(s string) string {
	return textutil.Truncate(s, MaxClientText)
}

// TakeToken takes one token from the owner's bucket, and reports whether there was one. name
// describes the limit for use in an error message.
func (tx *Tx) TakeToken(limit rateLimit, owner string) (name string, ok bool) {
	b, ok := tx.State.bucketAfterTake(limit, owner)
	if ok {
		tx.State.buckets = tx.State.buckets.Set(b.Name, b)
	}
	return limit.description + " of " + owner, ok
}

// RateLimitDelay returns how long after the cluster time now the owner's bucket has a token again,
// or 0 if it has one.
func (s *Log) RateLimitDelay(limit rateLimit, owner string, now Time) time.Duration {
	b, _ := s.buckets.Get(limit.bucketName(owner))
	return max(0, b.FullAt.Sub(now)-(limit.burst-1)*limit.refillInterval)
}
