package cluster

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// PrepareCluster is the word of a person that a cluster will change hands: the names of its
// roles have the TTL for bad days until then, so that resolvers follow the change at once.
type PrepareCluster struct {
	Cluster string     `json:"cluster"`
	State   string     `json:"state"`         // OverridePrepare or OverrideClear
	For     entry.Time `json:"for,omitempty"` // how long it holds; 0 = until it is taken back
	By      string     `json:"by,omitempty"`
	Reason  string     `json:"reason,omitempty"`
	Over    bool       `json:"over,omitempty"` // the leader says that its time has come
}

func (PrepareCluster) CommandName() string { return "prepare-cluster" }
func (c PrepareCluster) Requester() (by, what string) {
	return c.By, c.State + " for cluster " + c.Cluster
}

var _ entry.Attributable = PrepareCluster{}

// prepareCluster takes the word of a person, or the leader's that its time is over. That may come late or twice, so the
// time is looked at again.
func (tx Tx) prepareCluster(c PrepareCluster) {
	old := tx.State.Cluster(c.Cluster)
	if c.Over {
		if old != nil && old.Prepared != nil && old.Prepared.Over(tx.State.Now) {
			tx.setPrepared(old, nil, entry.LevelInfo, fmt.Sprintf("the time for the change that %s prepared is over", old.Prepared.By))
		}
		return
	}
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "there is no cluster %q", c.Cluster)
	case c.State != entry.OverridePrepare && c.State != entry.OverrideClear:
		tx.Err = entry.Errorf(entry.CodeInvalid, "%q is neither prepare nor clear", c.State)
	case c.For < 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "an order cannot hold for a negative time")
	case strings.TrimSpace(c.Reason) == "" || strings.TrimSpace(c.By) == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "say who asks, and why: it is recorded with the decision")
	case old.Spec.Zone == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "cluster %s has no names in a zone, so there is no TTL to lower", c.Cluster)
	}
	if tx.Err != nil {
		return
	}
	by, why := textutil.Short(c.By), textutil.Short(c.Reason)
	if c.State == entry.OverrideClear {
		tx.setPrepared(old, nil, entry.LevelWarn, fmt.Sprintf("no change is prepared any more, says %s: %s", by, why))
		return
	}
	f := entry.Override{State: c.State, By: by, Reason: why, Wall: tx.State.Wall}
	span := "until it is taken back"
	if c.For > 0 {
		f.Expires = tx.State.Now + min(c.For, entry.Forever)
		span = "for " + min(c.For, entry.Forever).String()
	}
	tx.setPrepared(old, &f, entry.LevelWarn, fmt.Sprintf("a change is prepared, %s, says %s: %s", span, by, why))
}

func (tx Tx) setPrepared(old *Cluster, f *entry.Override, level, text string) {
	c := *old
	c.Prepared = f
	tx.Put(&c, false)
	if (old.Prepared == nil) != (f == nil) {
		tx.AnswersMove(c.Name)
	}
	tx.ID = tx.Entry.Index
	tx.Event(entry.Event{Kind: "prepare", Level: level, Cluster: c.Name, Text: c.Name + ": " + text})
}

// PreparedOver returns the end of the cluster's preparation, and whether there is one whose time is over.
func (c *Cluster) PreparedOver(now entry.Time) (PrepareCluster, bool) {
	return PrepareCluster{Cluster: c.Name, State: entry.OverrideClear, Over: true}, c.Prepared != nil && c.Prepared.Over(now)
}
