package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A request with a key of its principal's own is kept for IdempotencyKeyTTL, whatever others send. Each principal has room for MaxIdempotencyKeys.
const (
	IdempotencyKeyTTL  = 24 * time.Hour
	MaxIdempotencyKeys = 2000
)

// FindByIdempotencyKey returns the request that has the idempotency key of r, or nil. A key that is not a principal's own belongs to a
// cluster, so that the fence agents of all its nodes give one order; these keys can be foreseen, and a neighbour who
// could use them first would have the orders of that cluster refused.
func (s *Registry) FindByIdempotencyKey(r *Request) *Request {
	if r.IdempotencyKey == "" {
		return nil
	}
	cluster := func(r *Request) string { return cmp.Or(r.Cluster, s.Placements[r.Host].Cluster) }
	for _, old := range s.requests.All() {
		switch {
		case old.IdempotencyKey != r.IdempotencyKey || old.KeyPerPrincipal != r.KeyPerPrincipal:
		case r.KeyPerPrincipal && old.Principal == r.Principal, !r.KeyPerPrincipal && cluster(old) == cluster(r):
			return old
		}
	}
	return nil
}

// repeats says whether r asks for the same as old. The time may differ: a client may send what is left of its own.
func (r *Request) repeats(old *Request) bool {
	same := old.Kind == r.Kind && old.Host == r.Host && old.Cluster == r.Cluster && old.To == r.To
	return same && (!r.KeyPerPrincipal || old.Requester == r.Requester && old.Reason == r.Reason && slices.Equal(old.Override, r.Override))
}

// kept says whether a request has to stay for its key.
func (s *Registry) kept(r *Request) bool {
	return r.KeyPerPrincipal && s.Elapsed().Sub(r.At)-r.Leaderless < IdempotencyKeyTTL
}

// roomForKey makes room for one more key of a principal, or says that there is none. Only an order that did nothing is
// forgotten early: to repeat it cannot do anything twice, and a program that was refused in a loop is not shut out for a day.
func (tx Tx) roomForKey(principal string) *entry.Error {
	own := slices.DeleteFunc(textutil.CollectValues(tx.State.requests.All()), func(r *Request) bool { return r.Principal != principal || !tx.State.kept(r) })
	if len(own) < MaxIdempotencyKeys {
		return nil
	}
	i := slices.IndexFunc(own, func(r *Request) bool { return r.Effect() == api.EffectNone })
	if i < 0 {
		return &entry.Error{
			Code: entry.CodeExhausted, Rule: api.RuleRequestKeys,
			Msg: "the request was refused, because you have used too many Idempotency-Key values in the last 24 hours. " +
				"Try again later, or set the `key` field in the request body instead of the header",
		}
	}
	tx.State.requests = tx.State.requests.Delete(own[i].ID)
	return nil
}

// maxAwaitingApproval is how many requests of one principal for one cluster may wait for an approval.
const maxAwaitingApproval = 20

// checkRoomToWait refuses a request that needs an approval if too many of its kind are waiting.
// Such a request can stay in the state for a day.
func (s *Registry) checkRoomToWait(r *Request) *entry.Error {
	if r.Principal == "" || !s.wantsApproval(r) {
		return nil
	}
	subject, _ := s.about(r)
	waiting := 0
	for id := range s.openRequests.All() {
		other := s.Request(id)
		if about, _ := s.about(other); other.Principal == r.Principal && about.Cluster == subject.Cluster {
			waiting++
		}
	}
	if waiting < maxAwaitingApproval {
		return nil
	}
	return entry.Refuse("quota.approvals", message.New("request.too-many-waiting",
		"count", waiting, "principal", r.Principal, "cluster", subject.Cluster))
}

// pruneRequests forgets finished requests when there are too many: those whose key has had its time, and the oldest of the
// principal who has most.
func (tx Tx) pruneRequests() {
	if tx.State.requests.Len() <= keepRequests {
		return
	}
	var over []*Request
	for id, r := range tx.State.requests.All() {
		switch {
		case tx.State.kept(r), r.IsOpen():
		case r.KeyPerPrincipal:
			tx.State.requests = tx.State.requests.Delete(id)
		default:
			over = append(over, r)
		}
	}
	most := textutil.LargestOwner(over, func(r *Request) string { return r.Principal })
	if i := slices.IndexFunc(over, func(r *Request) bool { return r.Principal == most }); i >= 0 && len(over) > keepRequests {
		tx.State.requests = tx.State.requests.Delete(over[i].ID)
	}
}
