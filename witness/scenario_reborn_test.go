package witness_test

import (
	"strings"

	"quorate/witness"
)

func init() { inputs["reborn"] = inReborn }

// inReborn makes the state the first one of another witness cluster: `reborn`, or
// `reborn lost=w2,w3` for a survivor.
func inReborn(w *world, in input) {
	if w.s.ClusterID == 0 {
		w.apply(witness.Bootstrap{ClusterID: 1, Level: 2})
	}
	cmd := witness.Reborn{ClusterID: w.s.ClusterID + 1, Level: witness.Level, From: "a backup", By: "anna", Node: "n1", Public: "key"}
	if lost := in.get("lost", ""); lost != "" {
		cmd.Lost = strings.Split(lost, ",")
	}
	e := witness.Entry{Index: (w.index/1_000_000 + 1) * 1_000_000, Term: w.term, Stamp: w.stamp, Cmd: cmd}
	before := w.s
	next, res, evs := before.Apply(e)
	if res.Err != nil {
		w.t.Fatal(res.Err)
	}
	w.s, w.index, w.log = next, e.Index, append(w.log, e)
	for _, v := range witness.Violations(before, next) {
		w.t.Errorf("after a restore: %s", v)
	}
	if next.KV.Revision() != int64(e.Index) || next.DNSIndex <= before.DNSIndex || len(next.PendingActions()) > 0 {
		w.t.Errorf("revision %d, DNS %d, %d pending actions", next.KV.Revision(), next.DNSIndex, len(next.PendingActions()))
	}
	for range next.KV.Leases() {
		w.t.Error("a lease outlives the restore")
	}
	for _, ev := range evs {
		w.say("%s %s: %s", strings.ToUpper(ev.Level), ev.Kind, ev.Text)
	}
	w.sayState()
}
