package witness

import (
	"fmt"
	"strings"
)

// PrepareCluster is the word of a person that a cluster will change hands: the names of its
// roles have the TTL for bad days until then, so that resolvers follow the change at once.
type PrepareCluster struct {
	Cluster string `json:"cluster"`
	State   string `json:"state"`         // ForcePrepare or ForceClear
	For     Time   `json:"for,omitempty"` // how long it holds; 0 = until it is taken back
	By      string `json:"by,omitempty"`
	Reason  string `json:"reason,omitempty"`
	Over    bool   `json:"over,omitempty"` // the leader says that its time has come
}

func (PrepareCluster) kind() string { return "prepare-cluster" }

func (c PrepareCluster) asked() (by, what string) { return c.By, c.State + " for cluster " + c.Cluster }

var _ petition = PrepareCluster{}

func (a *applier) prepareCluster(c PrepareCluster) {
	old := a.s.Cluster(c.Cluster)
	if c.Over {
		if old != nil && old.Prepared != nil && old.Prepared.over(a.s.Now) {
			a.setPrepared(old, nil, LevelInfo, fmt.Sprintf("the time for the change that %s prepared is over", old.Prepared.By))
		}
		return
	}
	switch {
	case old == nil:
		a.res.Err = errorf(CodeNotFound, "there is no cluster %q", c.Cluster)
	case c.State != ForcePrepare && c.State != ForceClear:
		a.res.Err = errorf(CodeInvalid, "%q is neither prepare nor clear", c.State)
	case c.For < 0:
		a.res.Err = errorf(CodeInvalid, "an order cannot hold for a negative time")
	case strings.TrimSpace(c.Reason) == "" || strings.TrimSpace(c.By) == "":
		a.res.Err = errorf(CodeInvalid, "say who asks, and why: it is recorded with the decision")
	case old.Spec.Zone == "":
		a.res.Err = errorf(CodeInvalid, "cluster %s has no names in a zone, so there is no TTL to lower", c.Cluster)
	}
	if a.res.Err != nil {
		return
	}
	by, why := short(c.By), short(c.Reason)
	if c.State == ForceClear {
		a.setPrepared(old, nil, LevelWarn, fmt.Sprintf("no change is prepared any more, says %s: %s", by, why))
		return
	}
	f := Force{State: c.State, By: by, Reason: why, Wall: a.s.Wall}
	span := "until it is taken back"
	if c.For > 0 {
		f.Expires = a.s.Now + min(c.For, maxWait)
		span = "for " + min(c.For, maxWait).String()
	}
	a.setPrepared(old, &f, LevelWarn, fmt.Sprintf("a change is prepared, %s, says %s: %s", span, by, why))
}

func (a *applier) setPrepared(old *Cluster, f *Force, level, text string) {
	c := *old
	c.Prepared = f
	a.put(&c, false)
	if (old.Prepared == nil) != (f == nil) {
		a.answersMove(c.Name)
	}
	a.res.ID = a.e.Index
	a.event(Event{Kind: "prepare", Level: level, Cluster: c.Name, Text: c.Name + ": " + text})
}

// PreparedOver returns the end of the cluster's preparation, and whether there is one whose time is over.
func (c *Cluster) PreparedOver(now Time) (PrepareCluster, bool) {
	return PrepareCluster{Cluster: c.Name, State: ForceClear, Over: true}, c.Prepared != nil && c.Prepared.over(now)
}
