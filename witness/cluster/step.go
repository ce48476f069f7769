package cluster

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// The steps of a recovery plan call the methods in this file, within their own Raft log entry.

// SubmitRequest submits a request on behalf of the given author, and returns its ID or the refusal.
// The request is evaluated like any other. It leaves tx.Err nil. An entry can submit only one
// request, because the ID of a request is the index of its entry.
func (tx Tx) SubmitRequest(r Request, who entry.Attribution) (id uint64, err *entry.Error) {
	before := tx.Attribution
	tx.Attribution = &who
	tx.ID = 0
	// The arrival time is at least 1, because 0 would give the request no deadline.
	tx.applyRequest(RequestCmd{Request: r, ArrivedAt: max(tx.State.Elapsed(), 1)})
	id = tx.ID
	err = tx.Err
	tx.Attribution = before
	tx.Err = nil
	return id, err
}

// CancelRequest cancels a request, unless it has started or ended.
func (tx Tx) CancelRequest(id uint64, reason message.Message) {
	if r := tx.State.Request(id); r != nil && r.Effect() == api.EffectPending {
		tx.withdrawRequest(r, RuleCanceled, reason)
	}
}

// SetLowTTL lowers the TTL of a cluster's DNS names ahead of a change of primary, or restores it.
// It does not replace or clear a preparation by another author.
func (tx Tx) SetLowTTL(c *Cluster, by, reason string, low bool) {
	switch {
	case low && c.PreparedChange == nil:
		override := entry.Override{
			State:  entry.OverridePrepare,
			By:     by,
			Reason: textutil.TruncateName(reason),
			Wall:   tx.State.Wall,
		}
		tx.setPrepared(c, &override, entry.SeverityInfo,
			message.New("dns.prepared-by-plan", "by", by, "reason", override.Reason))
	case !low && c.PreparedChange != nil && c.PreparedChange.By == by:
		tx.setPrepared(c, nil, entry.SeverityInfo, message.New("dns.preparation-cleared-by-plan", "by", by))
	}
}
