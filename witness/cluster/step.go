package cluster

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// What the steps of a recovery plan do here, within their own entry.

// SubmitRequest places a request in somebody's name, and returns its id. It is judged like any other. One entry has room for one.
func (tx Tx) SubmitRequest(r Request, who entry.Attribution) (id uint64, err *entry.Error) {
	before := tx.Attribution
	tx.Attribution, tx.ID = &who, 0
	tx.request(RequestCmd{Request: r, ArrivedAt: max(tx.State.Elapsed(), 1)})
	id, err = tx.ID, tx.Err
	tx.Attribution, tx.Err = before, nil
	return id, err
}

// CancelRequest takes a request back, unless it is begun or over.
func (tx Tx) CancelRequest(id uint64, why message.Message) {
	if r := tx.State.Request(id); r != nil && r.Effect() == api.EffectPending {
		tx.withdraw(r, RuleCanceled, why)
	}
}

// SetLowTTL lowers the TTL of a cluster's names, or raises it again. What somebody else has prepared stays.
func (tx Tx) SetLowTTL(c *Cluster, by, reason string, low bool) {
	switch {
	case low && c.PreparedChange == nil:
		f := entry.Override{State: entry.OverridePrepare, By: by, Reason: textutil.TruncateName(reason), Wall: tx.State.Wall}
		tx.setPrepared(c, &f, entry.SeverityInfo, message.New("dns.prepared-by-plan", "by", by, "reason", f.Reason))
	case !low && c.PreparedChange != nil && c.PreparedChange.By == by:
		tx.setPrepared(c, nil, entry.SeverityInfo, message.New("dns.preparation-cleared-by-plan", "by", by))
	}
}
