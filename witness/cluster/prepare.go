package cluster

import (
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// PrepareCluster is the word of a person that a cluster will change hands: the names of its
// roles have the TTL for bad days until then, so that resolvers follow the change at once.
type PrepareCluster struct {
	Cluster  string        `json:"cluster"`
	State    string        `json:"state"`         // OverridePrepare or OverrideClear
	Duration time.Duration `json:"for,omitempty"` // how long it holds; 0 = until it is taken back
	By       string        `json:"by,omitempty"`
	Reason   string        `json:"reason,omitempty"`
	Expired  bool          `json:"over,omitempty"` // the leader says that its time has come
}

func (PrepareCluster) CommandName() string { return "prepare-cluster" }
func (c PrepareCluster) Requester() (by string, what message.Message) {
	return c.By, message.New("command.prepare", "state", c.State, "cluster", c.Cluster)
}

var _ entry.Attributable = PrepareCluster{}

// prepareCluster takes the word of a person, or the leader's that its time is over. That may come late or twice, so the
// time is looked at again.
func (tx Tx) prepareCluster(c PrepareCluster) {
	old := tx.State.Cluster(c.Cluster)
	if c.Expired {
		if old != nil && old.PreparedChange != nil && old.PreparedChange.IsExpired(tx.State.Now) {
			tx.setPrepared(old, nil, entry.SeverityInfo, message.New("dns.preparation-expired", "by", old.PreparedChange.By))
		}
		return
	}
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "cluster %q does not exist", c.Cluster)
	case c.State != entry.OverridePrepare && c.State != entry.OverrideClear:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the state must be prepare or clear, not %q", c.State)
	case c.Duration < 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the duration must not be negative")
	case strings.TrimSpace(c.Reason) == "" || strings.TrimSpace(c.By) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "the request needs an author and a reason for the audit log")
	case old.Spec.Zone == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "cluster %s has no DNS zone, so there is no TTL to lower", c.Cluster)
	}
	if tx.Err != nil {
		return
	}
	by, why := textutil.TruncateName(c.By), textutil.TruncateName(c.Reason)
	if c.State == entry.OverrideClear {
		tx.setPrepared(old, nil, entry.SeverityWarn, message.New("dns.preparation-cleared", "by", by, "reason", why))
		return
	}
	f := entry.Override{State: c.State, By: by, Reason: why, Wall: tx.State.Wall}
	if c.Duration > 0 {
		f.Expires = tx.State.Now.Add(min(c.Duration, entry.Forever))
	}
	tx.setPrepared(old, &f, entry.SeverityWarn, message.New("dns.prepared",
		"for_seconds", min(c.Duration, entry.Forever), "by", by, "reason", why))
}

func (tx Tx) setPrepared(old *Cluster, f *entry.Override, level string, text message.Message) {
	c := *old
	c.PreparedChange = f
	tx.Put(&c, false)
	if (old.PreparedChange == nil) != (f == nil) {
		tx.MarkDNSChanged(c.Name)
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "prepare", Severity: level, Cluster: c.Name,
		Message: message.New("dns.preparation", "cluster", c.Name, "change", text),
	})
}

// ExpiredPreparation returns the end of the cluster's preparation, and whether there is one whose time is over.
func (c *Cluster) ExpiredPreparation(now entry.Time) (PrepareCluster, bool) {
	return PrepareCluster{Cluster: c.Name, State: entry.OverrideClear, Expired: true}, c.PreparedChange != nil && c.PreparedChange.IsExpired(now)
}
