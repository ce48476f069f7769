package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/drift"
)

// NewAuditCollector shows how far the history is archived, signed and forwarded.
func NewAuditCollector(state func() *witness.State, archived func() (first, last uint64), warnings func() []string) prometheus.Collector {
	return newTable("quorate_audit_", map[string]metric{
		"last_sequence":       gauge("Sequence number of the newest event in the audit log."),
		"last_hash":           gauge("First 48 bits of the hash of the newest event. It must be equal on witnesses with the same sequence number."),
		"archived_sequence":   gauge("Sequence number of the newest event in the audit archive of this witness."),
		"checkpoint_sequence": gauge("Sequence number of the newest event that the witness has archived and signed.", "witness"),
		"forwarded_sequence":  gauge("Sequence number of the newest event that the collector has accepted.", "collector"),
		"forward_status":      gauge("Status of forwarding to the collector: 0 working, 1 stalled, 2 events are about to be dropped, 3 events are being dropped.", "collector"),
		"warnings":            gauge("Number of problems with the audit archive of this witness or with the signatures of other witnesses."),
	}, func(put sink) {
		s := state()
		put("last_sequence", float64(s.LastEventSeq()))
		if head := s.HeadHash(); len(head) > 12 {
			short, _ := strconv.ParseUint(head[:12], 16, 64) // it is hexadecimal
			put("last_hash", float64(short))
		}
		_, last := archived()
		put("archived_sequence", float64(last))
		for _, g := range s.Signers() {
			if g.LastCheckpoint != nil {
				put("checkpoint_sequence", float64(g.LastCheckpoint.Seq), g.Node)
			}
		}
		for _, f := range s.AllCollectorProgress() {
			put("forwarded_sequence", float64(f.Seq), f.Collector)
			put("forward_status", float64(f.Stage), f.Collector)
		}
		put("warnings", float64(len(warnings())))
	})
}

// NewBackupCollector shows the copies that this witness keeps.
func NewBackupCollector(status func() backup.Status) prometheus.Collector {
	return newTable("quorate_backup_", map[string]metric{
		"last_success_timestamp_seconds": gauge("Time at which the newest backup on this witness was last known to be up to date, as a Unix timestamp. 0 if there is no backup."),
		"stale":                          gauge("1 while the newest backup on this witness is older than the configuration allows."),
	}, func(put sink) {
		st := status()
		put("last_success_timestamp_seconds", float64(max(0, st.LastUpToDate.UnixMilli()))/1000)
		put("stale", flag(st.Overdue))
	})
}

// NewPortCollector shows how full the budgets of the ports are, and who is in the lobbies of those for clients.
func NewPortCollector(uses func() []connlimit.Usage, lobbies map[string]*connlimit.Limiter) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"quota_used_ratio":            gauge("Highest usage of a quota for this resource, by one client or by all clients together. At 1, the quota is exhausted.", "port", "resource"),
		"connections_unauthenticated": gauge("Number of open connections whose client has not been identified.", "port"),
		"connections_authenticated":   gauge("Number of open connections whose client has been identified.", "port"),
		"connections_evicted_total":   counter("Number of connections that were closed to free capacity for a new connection.", "port"),
	}, func(put sink) {
		for _, u := range uses() {
			put("quota_used_ratio", u.Ratio(), u.Port, u.Resource)
		}
		for port, l := range lobbies {
			unknown, known, evicted := l.Stats()
			put("connections_unauthenticated", float64(unknown), port)
			put("connections_authenticated", float64(known), port)
			put("connections_evicted_total", float64(evicted), port)
		}
	})
}

// NewDriftCollector counts what the last look has found, by its id.
func NewDriftCollector(found func() []drift.Difference) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"drift_findings": gauge("Number of drift findings on this witness. A finding is a difference between the witnesses, or a certificate that expires soon.", "id"),
	}, func(put sink) {
		count := map[string]float64{}
		for _, f := range found() {
			count[f.ID]++
		}
		for id, n := range count {
			put("drift_findings", n, id)
		}
	})
}
