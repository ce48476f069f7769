package cluster

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// ObserveRenewal records that the primary's lease renewal is overdue, or has arrived after all.
// Only the Raft leader reports this, because only it receives renewals. An overdue renewal is one
// kind of failure signal, and is never enough for a failover by itself.
func (tx Tx) ObserveRenewal(from string, observation host.Observation) {
	c := tx.State.Cluster(observation.Cluster)
	if c == nil || c.Primary == "" || observation.Down == (c.OverdueRenewal != nil) {
		return
	}
	c = tx.CopyCluster(observation.Cluster)
	c.OverdueRenewal = nil
	if observation.Down {
		c.OverdueRenewal = &host.Signal{
			Kind:       host.SignalRenewal,
			Witness:    from,
			Down:       true,
			Since:      tx.State.Now,
			Index:      tx.Entry.Index,
			At:         tx.State.Now,
			Term:       tx.Entry.Term,
			Detail:     observation.Detail,
			ObservedAt: tx.ObservedAt(observation),
		}
	} else {
		// The primary responds again, so `fast_failover: observe` may report its next failure.
		c.DryRunEntry = 0
	}
	tx.Emit(entry.Event{
		Kind: "signal", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Message: host.SignalMessage(from, observation),
	})
	tx.Put(c, true)
}

// ObserveMember records a witness's report that a host is up or down, and updates the clusters on
// that host. A report that changes the signal makes proposed decisions stale, because they depend
// on it. Its repetition every few seconds does not.
func (tx Tx) ObserveMember(from string, observation host.Observation) {
	changed := tx.ObserveHost(from, observation)
	if changed {
		tx.observeProbeAnswer(from, observation)
	}
	if cameUp := changed && !observation.Down; cameUp && !host.IsOverloadSignal(observation.Kind) {
		tx.voidConfirmations(observation.Host, message.New("host.responded", "witness", from))
	}
	placement, ok := tx.State.Placements[observation.Host]
	if !ok {
		return
	}
	c := tx.CopyCluster(placement.Cluster)
	// An overload is reported for all hosts at once, so it gets no event for each host.
	if changed && observation.Kind != host.SignalOverloaded {
		if !observation.Down && c.Primary == placement.Member {
			// The primary responds again, so `fast_failover: observe` may report its next failure.
			c.DryRunEntry = 0
		}
		tx.Emit(entry.Event{
			Kind: "signal", Cluster: placement.Cluster, Host: observation.Host, Epoch: c.Epoch,
			Message: host.SignalMessage(from, observation),
		})
	}
	tx.Put(c, changed)
	if !changed || observation.Kind == host.SignalOverloaded {
		return
	}
	// Placements has only the first cluster on a host. The other lease clusters that share the host
	// and have their primary there can fail over fast too, so they also get a new version.
	for _, other := range tx.State.extraPlacements[observation.Host] {
		if tx.State.Cluster(other.Cluster).Primary != other.Member {
			continue
		}
		c := tx.CopyCluster(other.Cluster)
		if !observation.Down {
			c.DryRunEntry = 0
		}
		tx.Put(c, true)
	}
}

// hasTwoFailureSignals reports whether the state shows two independent kinds of signal that the
// primary is down, which fast failover requires. At least two witnesses must be unable to reach its
// host, and either a session is lost or the lease renewal is overdue. Whether enough witnesses
// agree for a majority is checked by the Raft leader when it decides.
func hasTwoFailureSignals(s *Registry, c *Cluster) bool {
	reach := 0
	session := false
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
