package cluster

import (
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// PrepareCluster is the Raft log command with which an operator announces that the primary of a
// cluster will change. Until the preparation ends, the cluster's DNS names have the short TTL of a
// degraded cluster, so that resolvers follow the change at once.
type PrepareCluster struct {
	Cluster string `json:"cluster"`
	State   string `json:"state"` // State is entry.OverridePrepare or entry.OverrideClear.
	// Duration is how long the preparation lasts. With 0 it lasts until it is cleared.
	Duration time.Duration `json:"for,omitempty"`
	By       string        `json:"by,omitempty"`
	Reason   string        `json:"reason,omitempty"`
	// Expired marks the Raft leader's report that the preparation has run out.
	Expired bool `json:"over,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (PrepareCluster) CommandName() string { return "prepare-cluster" }

// Requester returns the author and a description of the command for the audit log.
func (c PrepareCluster) Requester() (by string, what message.Message) {
	return c.By, message.New("command.prepare", "state", c.State, "cluster", c.Cluster)
}

var _ entry.Attributable = PrepareCluster{}

// applyPrepareCluster starts or clears a preparation for an operator, or ends one that the Raft
// leader reports as expired. That report may arrive late or twice, so the expiry is checked again.
func (tx Tx) applyPrepareCluster(cmd PrepareCluster) {
	old := tx.State.Cluster(cmd.Cluster)
	if cmd.Expired {
		if old != nil && old.PreparedChange != nil && old.PreparedChange.IsExpired(tx.State.Now) {
			tx.setPrepared(old, nil, entry.SeverityInfo,
				message.New("dns.preparation-expired", "by", old.PreparedChange.By))
		}
		return
	}
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "cluster %q does not exist", cmd.Cluster)
	case cmd.State != entry.OverridePrepare && cmd.State != entry.OverrideClear:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the field `state` must be `prepare` or `clear`, not %q", cmd.State)
	case cmd.Duration < 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the duration must not be negative")
	case strings.TrimSpace(cmd.Reason) == "" || strings.TrimSpace(cmd.By) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "the audit log requires a reason (--reason) and your name (--by)")
	case old.Spec.Zone == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "cluster %s has no DNS zone, so there is no TTL to lower", cmd.Cluster)
	}
	if tx.Err != nil {
		return
	}
	by, reason := textutil.TruncateName(cmd.By), textutil.TruncateName(cmd.Reason)
	if cmd.State == entry.OverrideClear {
		tx.setPrepared(old, nil, entry.SeverityWarn, message.New("dns.preparation-cleared", "by", by, "reason", reason))
		return
	}
	override := entry.Override{State: cmd.State, By: by, Reason: reason, Wall: tx.State.Wall}
	if cmd.Duration > 0 {
		override.Expires = tx.State.Now.Add(min(cmd.Duration, entry.Forever))
	}
	tx.setPrepared(old, &override, entry.SeverityWarn, message.New("dns.prepared",
		"for_seconds", min(cmd.Duration, entry.Forever), "by", by, "reason", reason))
}

// setPrepared stores a preparation in a cluster, or clears it if the override is nil, and emits an
// event. Starting or clearing a preparation changes the TTL, and therefore the DNS answers.
func (tx Tx) setPrepared(old *Cluster, override *entry.Override, level string, text message.Message) {
	c := *old
	c.PreparedChange = override
	tx.Put(&c, false)
	if (old.PreparedChange == nil) != (override == nil) {
		tx.MarkDNSChanged(c.Name)
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "prepare", Severity: level, Cluster: c.Name,
		Message: message.New("dns.preparation", "cluster", c.Name, "change", text),
	})
}

// ExpiredPreparation returns the command that ends the cluster's preparation, and whether the
// cluster has a preparation that has expired.
func (c *Cluster) ExpiredPreparation(now entry.Time) (PrepareCluster, bool) {
	isExpired := c.PreparedChange != nil && c.PreparedChange.IsExpired(now)
	return PrepareCluster{Cluster: c.Name, State: entry.OverrideClear, Expired: true}, isExpired
}
