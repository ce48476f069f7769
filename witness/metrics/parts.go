package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/drift"
)

// Audit shows how far the history is archived, signed and forwarded.
func Audit(state func() *witness.State, archived func() (first, last uint64), warnings func() []string) prometheus.Collector {
	return newTable("quorate_audit_", map[string]metric{
		"position":      gauge("Sequence number of the newest event."),
		"head":          gauge("First 48 bits of the hash of the newest event: equal on witnesses with the same position."),
		"archived":      gauge("Newest event in the archive of this witness."),
		"checkpoint":    gauge("Newest event that the witness has archived and signed.", "witness"),
		"forwarded":     gauge("Newest event that the collector has taken.", "collector"),
		"forward_stage": gauge("0 the collector takes events, 1 it does not, 2 events are about to be cut off, 3 they are.", "collector"),
		"warnings":      gauge("What is wrong with the archive of this witness, or with what others have signed."),
	}, func(put sink) {
		s := state()
		put("position", float64(s.LastEvent()))
		if head := s.Head(); len(head) > 12 {
			short, _ := strconv.ParseUint(head[:12], 16, 64) // it is hexadecimal
			put("head", float64(short))
		}
		_, last := archived()
		put("archived", float64(last))
		for _, g := range s.Signers() {
			if g.Last != nil {
				put("checkpoint", float64(g.Last.Seq), g.Node)
			}
		}
		for _, f := range s.Forwards() {
			put("forwarded", float64(f.Seq), f.Collector)
			put("forward_stage", float64(f.Stage), f.Collector)
		}
		put("warnings", float64(len(warnings())))
	})
}

// Backups shows the copies that this witness keeps.
func Backups(status func() backup.Status) prometheus.Collector {
	return newTable("quorate_backup_", map[string]metric{
		"last_success_timestamp_seconds": gauge("When the newest backup on this witness was last known to hold everything; 0 = there is none."),
		"late":                           gauge("1 while the newest backup on this witness is older than the configuration allows."),
	}, func(put sink) {
		st := status()
		put("last_success_timestamp_seconds", float64(max(0, st.Last.UnixMilli()))/1000)
		put("late", flag(st.Late))
	})
}

// Ports shows how full the budgets of the ports are, and who is in the lobbies of those for clients.
func Ports(uses func() []connlimit.Use, lobbies map[string]*connlimit.Lobby) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"room_used_ratio":           gauge("How full the fullest budget of its kind is, of one owner or of all; 1 is full.", "port", "what"),
		"connections_unknown":       gauge("Connections whose client has not said who it is.", "port"),
		"connections_known":         gauge("Connections of known clients.", "port"),
		"connections_evicted_total": counter("Connections that were closed to make room for another.", "port"),
	}, func(put sink) {
		for _, u := range uses() {
			put("room_used_ratio", u.Ratio(), u.Port, u.What)
		}
		for port, l := range lobbies {
			unknown, known, evicted := l.Count()
			put("connections_unknown", float64(unknown), port)
			put("connections_known", float64(known), port)
			put("connections_evicted_total", float64(evicted), port)
		}
	})
}

// Drift counts what the last look has found, by its id.
func Drift(found func() []drift.Difference) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"drift": gauge("Differences between the witnesses, and certificates that end soon, as this one sees them.", "id"),
	}, func(put sink) {
		count := map[string]float64{}
		for _, f := range found() {
			count[f.ID]++
		}
		for id, n := range count {
			put("drift", n, id)
		}
	})
}
