package patroni

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// Watchdog is what the witnesses know about the watchdog of a Patroni primary. It is immutable.
//
// A primary publishes its watchdog settings up to one loop before it arms the device. The settings
// therefore count only after the primary has renewed its lease in a later loop. Any change to
// them replaces this value with one that is not confirmed.
type Watchdog struct {
	// Lease is the primary's lease. A new lease means that Patroni restarted or changed its TTL.
	Lease int64 `json:"lease"`
	// Margin is Patroni's safety_margin in seconds, or -1 for half of the TTL.
	Margin int64 `json:"margin"`
	// Index and Since identify the entry from which the settings have been unchanged.
	Index uint64     `json:"index"`
	Since entry.Time `json:"since"`
	// Confirmed reports that the Raft leader has seen a renewal at least one loop after Since.
	Confirmed bool `json:"confirmed,omitempty"`
}

// ConfirmWatchdogs is the command that records that primaries have renewed their leases after
// arming their watchdogs, or after another [UnconfirmedChange]. Only the Raft leader proposes it,
// because renewals are not in the log.
type ConfirmWatchdogs struct {
	Items []WatchdogRef `json:"items"`
}

// WatchdogRef names an [UnconfirmedChange] of one cluster by its index.
type WatchdogRef struct {
	Cluster string `json:"cluster"`
	Index   uint64 `json:"index"`
}

// CommandName returns the name of the command in the Raft log.
func (ConfirmWatchdogs) CommandName() string { return "confirm-watchdogs" }

// UnconfirmedChange identifies a log entry that changed a setting on which evidence depends, and
// that the primary may not have acted on yet.
type UnconfirmedChange struct {
	Index uint64     `json:"index"`
	Since entry.Time `json:"since"`
}

// NextUnconfirmedChange returns a change that a live primary still has to confirm, or nil. A change
// of the watchdog comes first.
func NextUnconfirmedChange(c *cluster.Cluster) *UnconfirmedChange {
	if c.LacksLivePrimary() {
		return nil
	}
	if w := StateOf(c).Watchdog; w != nil && !w.Confirmed {
		return &UnconfirmedChange{Index: w.Index, Since: w.Since}
	}
	return cmp.Or(StateOf(c).DemotionChange, StateOf(c).CommitChange)
}

// IsConfirmedBy reports whether a lease renewal at the given cluster time confirms the change,
// because it came at least one Patroni loop (loop_wait, 10 s by default) later.
func (u UnconfirmedChange) IsConfirmedBy(c *cluster.Cluster, renewedAt entry.Time) bool {
	loop := time.Duration(min(cmp.Or(max(c.Settings.RenewInterval, 0), 10), 3600)) * time.Second
	return renewedAt >= u.Since.Add(loop)
}

// confirmWatchdogs applies a [ConfirmWatchdogs] command. It skips a cluster whose settings have
// changed since the command was proposed, because the renewal does not confirm the new settings.
func confirmWatchdogs(tx cluster.Tx, cmd ConfirmWatchdogs) {
	for _, ref := range cmd.Items {
		c := tx.State.Cluster(ref.Cluster)
		if c == nil {
			continue
		}
		if change := NextUnconfirmedChange(c); change == nil || change.Index != ref.Index {
			continue
		}
		c = tx.CopyCluster(c.Name)
		s := editState(c)
		if s.Watchdog != nil {
			watchdog := *s.Watchdog
			watchdog.Confirmed = true
			s.Watchdog = &watchdog
		}
		if s.DemotionChange != nil && s.DemotionChange.Index <= ref.Index {
			s.DemotionChange = nil
		}
		if s.CommitChange != nil && s.CommitChange.Index <= ref.Index {
			s.CommitChange = nil
		}
		tx.Put(c, true)
	}
}
