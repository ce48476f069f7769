package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A request whose idempotency key is scoped to its principal is kept for IdempotencyKeyTTL,
// whatever other principals send. Each principal may have MaxIdempotencyKeys such keys.
const (
	IdempotencyKeyTTL  = 24 * time.Hour
	MaxIdempotencyKeys = 2000
)

// FindByIdempotencyKey returns the stored request that has the same idempotency key as the given
// one, or nil.
//
// A key is scoped either to its principal or to the target cluster. The cluster scope merges the
// requests that the fence agents on several nodes send. Such keys are predictable, so without the
// scope another tenant could use them first and have this cluster's requests refused.
func (s *Registry) FindByIdempotencyKey(request *Request) *Request {
	if request.IdempotencyKey == "" {
		return nil
	}
	cluster := func(request *Request) string { return cmp.Or(request.Cluster, s.Placements[request.Host].Cluster) }
	for _, old := range s.requests.All() {
		switch {
		case old.IdempotencyKey != request.IdempotencyKey || old.KeyPerPrincipal != request.KeyPerPrincipal:
		case request.KeyPerPrincipal && old.Principal == request.Principal:
			return old
		case !request.KeyPerPrincipal && cluster(old) == cluster(request):
			return old
		}
	}
	return nil
}

// isRepeatOf reports whether r asks for the same thing as old. The timeout may differ, because a
// client may send the time that it has left. A request that reuses an idempotency key for something
// else is refused as a conflict.
func (r *Request) isRepeatOf(old *Request) bool {
	sameTarget := old.Host == r.Host && old.Cluster == r.Cluster && old.To == r.To
	if old.Kind != r.Kind || !sameTarget || old.AllowStorage != r.AllowStorage {
		return false
	}
	if !r.KeyPerPrincipal {
		return true
	}
	return old.Requester == r.Requester && old.Reason == r.Reason && slices.Equal(old.Override, r.Override)
}

// isRetainedForKey reports whether a request must stay stored, because its idempotency key is
// scoped to its principal and is younger than IdempotencyKeyTTL. Elapsed includes the periods
// without a Raft leader and At does not, so the total of those periods before the request
// (Leaderless) is subtracted.
func (s *Registry) isRetainedForKey(request *Request) bool {
	return request.KeyPerPrincipal && s.Elapsed().Sub(request.At)-request.Leaderless < IdempotencyKeyTTL
}

// reserveIdempotencyKey ensures that a principal can store one more idempotency key, or returns an
// error if its quota is used up.
//
// Only a request that had no effect is dropped early. Repeating it cannot do anything twice, and a
// client whose requests were refused in a loop is then not locked out for a day.
func (tx Tx) reserveIdempotencyKey(principal string) *entry.Error {
	isOutsideQuota := func(r *Request) bool { return r.Principal != principal || !tx.State.isRetainedForKey(r) }
	own := slices.DeleteFunc(textutil.CollectValues(tx.State.requests.All()), isOutsideQuota)
	if len(own) < MaxIdempotencyKeys {
		return nil
	}
	i := slices.IndexFunc(own, func(r *Request) bool { return r.Effect() == api.EffectNone })
	if i < 0 {
		return &entry.Error{
			Code: entry.CodeExhausted, Rule: api.RuleRequestKeys,
			Msg: fmt.Sprintf("the request was refused. You reached the limit of %d Idempotency-Key values in 24 "+
				"hours. Try again later, or replace the header with the `key` field in the request body. That field "+
				"has no limit, but its value must be unique across all clients", MaxIdempotencyKeys),
		}
	}
	tx.State.requests = tx.State.requests.Delete(own[i].ID)
	return nil
}

// maxAwaitingApproval is how many requests of one principal for one cluster may wait for an
// approval.
const maxAwaitingApproval = 20

// checkApprovalQuota refuses a request that needs approval if its principal already has too many
// open requests for the same cluster. Such a request can stay in the state for a day.
func (s *Registry) checkApprovalQuota(request *Request) *entry.Error {
	if request.Principal == "" || !s.needsApproval(request) {
		return nil
	}
	subject, _ := s.approvalScope(request)
	waiting := 0
	for id := range s.openRequests.All() {
		other := s.Request(id)
		scope, _ := s.approvalScope(other)
		if other.Principal == request.Principal && scope.Cluster == subject.Cluster {
			waiting++
		}
	}
	if waiting < maxAwaitingApproval {
		return nil
	}
	return entry.Refuse("quota.approvals", message.New("request.too-many-waiting",
		"count", waiting, "principal", request.Principal, "cluster", subject.Cluster))
}

// pruneRequests drops finished requests if too many are stored. It drops all whose per-principal
// idempotency key has expired. If too many others remain, it also drops the oldest request of the
// principal that has the most.
func (tx Tx) pruneRequests() {
	if tx.State.requests.Len() <= keepRequests {
		return
	}
	var finished []*Request
	for id, r := range tx.State.requests.All() {
		switch {
		case tx.State.isRetainedForKey(r), r.IsOpen():
		case r.KeyPerPrincipal:
			tx.State.requests = tx.State.requests.Delete(id)
		default:
			finished = append(finished, r)
		}
	}
	busiestPrincipal := textutil.LargestOwner(finished, func(r *Request) string { return r.Principal })
	oldest := slices.IndexFunc(finished, func(r *Request) bool { return r.Principal == busiestPrincipal })
	if oldest >= 0 && len(finished) > keepRequests {
		tx.State.requests = tx.State.requests.Delete(finished[oldest].ID)
	}
}
