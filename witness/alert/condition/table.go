// Package condition is the one table of what is wrong: pure functions over the state and what witnesses observe. The status, the
// doctor, the metrics and the alerts all read it. [alert.Kinds] has its rows, docs/runbooks.md what to do about each.
package condition

import (
	"quorate/witness"
	"quorate/witness/alert"
	"quorate/witness/health"
)

// Table finds all conditions. The fields are set before it is used.
type Table struct {
	// Sources know of conditions that do not follow from the state. None waits for the network; each is safe for concurrent use.
	Sources []func(witness.View) []alert.Condition
}

// Conditions returns all that hold, for whoever asks again and again.
func (t *Table) Conditions(v witness.View) []alert.Condition { return t.Fresh(v) }

// Fresh returns all that hold in this very view.
func (t *Table) Fresh(v witness.View) (out []alert.Condition) {
	if h := v.Witnesses(); !h.Word.OK() {
		c := alert.New(alert.WitnessLost, "", "%s: %s", h.Word, h.Why)
		if h.Word == health.Down {
			c = alert.New(alert.NoQuorum, "", "%s: %s", h.Word, h.Why)
		}
		c.Grave, c.Do = true, h.Do
		if out = append(out, c); v.Lost > 0 {
			return out
		}
	}
	kinds := map[health.Word]string{health.Unprotected: alert.Unprotected, health.Suspect: alert.Suspect, health.Failover: alert.Failover, health.Down: alert.ClusterDown}
	for name, cl := range v.State.Clusters() {
		if h := v.Health(name); kinds[h.Word] != "" {
			c := alert.New(kinds[h.Word], name, "%s: %s", h.Word, h.Why)
			c.Cluster, c.Host, c.Tier, c.Grave, c.Do = name, cl.HolderHost, cl.Spec.Tier, true, h.Do
			out = append(out, c)
		}
	}
	for _, source := range t.Sources {
		out = append(out, source(v)...)
	}
	return out
}
