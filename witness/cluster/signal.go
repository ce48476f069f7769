package cluster

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// ObserveRenewal notes that the leader misses, or got, the holder's renewal.
// Only the leader says so, as only it hears renewals. That is one kind of signal, and never enough by itself.
func (tx Tx) ObserveRenewal(from string, item host.Observation) {
	c := tx.State.Cluster(item.Cluster)
	if c == nil || c.Primary == "" || item.Down == (c.OverdueRenewal != nil) {
		return
	}
	c = tx.CopyCluster(item.Cluster)
	c.OverdueRenewal = nil
	if item.Down {
		c.OverdueRenewal = &host.Signal{Kind: host.SignalRenewal, Witness: from, Down: true, Since: tx.State.Now, Index: tx.Entry.Index, At: tx.State.Now, Term: tx.Entry.Term, Detail: item.Detail, ObservedAt: tx.ObservedAt(item)}
	} else {
		c.DryRunEntry = 0
	}
	tx.Emit(entry.Event{
		Kind: "signal", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: host.SignalMessage(from, item),
	})
	tx.Put(c, true)
}

// ObserveMember takes a sign of life of a host, and lets its cluster see it.
// An edge makes plans stale, since they rest on it; its repetition every few seconds does not.
func (tx Tx) ObserveMember(from string, item host.Observation) {
	edge := tx.ObserveHost(from, item)
	if edge {
		tx.observeAnswer(from, item)
	}
	if cameUp := edge && !item.Down; cameUp && !host.IsOverloadSignal(item.Kind) {
		tx.voidConfirmations(item.Host, message.New("host.responded", "witness", from))
	}
	ref, ok := tx.State.Placements[item.Host]
	if !ok {
		return
	}
	c := tx.CopyCluster(ref.Cluster)
	if edge && item.Kind != host.SignalOverloaded { // that is said of all hosts at once
		if !item.Down && c.Primary == ref.Member {
			c.DryRunEntry = 0
		}
		tx.Emit(entry.Event{
			Kind: "signal", Cluster: ref.Cluster, Host: item.Host, Epoch: c.Epoch,
			Message: host.SignalMessage(from, item),
		})
	}
	tx.Put(c, edge)
	if !edge || item.Kind == host.SignalOverloaded {
		return
	}
	// The other leases on a shared host can fail over fast too.
	for _, other := range tx.State.shared[item.Host] {
		if tx.State.Cluster(other.Cluster).Primary != other.Member {
			continue
		}
		c := tx.CopyCluster(other.Cluster)
		if !item.Down {
			c.DryRunEntry = 0
		}
		tx.Put(c, true)
	}
}

// suspected says whether the state shows two kinds of signal against a holder:
// at least two witnesses cannot reach it, and a session or a renewal is
// missing. How many witnesses make a majority is for Decide to know.
func suspected(s *Registry, c *Cluster) bool {
	reach, session := 0, false
	signals := s.Host(c.PrimaryHost).Signals
	for i := range signals {
		sig := &signals[i]
		switch {
		case sig.Kind == host.SignalReach && sig.IsEvidence(s.Term, s.Now, c.PrimarySince):
			reach++
		case sig.Kind == host.SignalSession && sig.IsEvidence(s.Term, s.Now, 0):
			session = true
		}
	}
	return reach >= 2 && (session || c.OverdueRenewal != nil)
}
