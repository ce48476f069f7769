package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/drift"
)

// NewAuditCollector returns a collector that shows how far the audit log has been archived, signed
// and forwarded.
func NewAuditCollector(
	state func() *witness.State, archived func() (first, last uint64), warnings func() []string,
) prometheus.Collector {
	return newTableCollector("quorate_audit_", map[string]metric{
		"last_sequence": newGauge("Sequence number of the newest event in the audit log."),
		"last_hash": newGauge("First 48 bits of the hash of the newest event in the audit log. " +
			"Witnesses that report the same last sequence number must report the same hash."),
		"archived_sequence": newGauge("Sequence number of the newest event in the audit archive of this witness."),
		"checkpoint_sequence": newGauge(
			"Sequence number of the newest event that the witness named in the label has archived and signed.",
			"witness"),
		"forwarded_sequence": newGauge("Sequence number of the newest audit event that the log collector has accepted.",
			"collector"),
		"forward_status": newGauge("Status of audit log forwarding to the collector. "+
			"The values are 0 (working), 1 (stalled), 2 (events are about to be dropped) and 3 (events are being "+
			"dropped).", "collector"),
		"warnings": newGauge(
			"Number of problems with this witness's audit archive or with other witnesses' audit log signatures.",
		),
	}, func(put sink) {
		s := state()
		put("last_sequence", float64(s.LastEventSeq()))
		if head := s.HeadHash(); len(head) > 12 {
			short, _ := strconv.ParseUint(head[:12], 16, 64) // The hash is always hexadecimal.
			put("last_hash", float64(short))
		}
		_, last := archived()
		put("archived_sequence", float64(last))
		for _, signer := range s.Signers() {
			if signer.LastCheckpoint != nil {
				put("checkpoint_sequence", float64(signer.LastCheckpoint.Seq), signer.Witness)
			}
		}
		for _, progress := range s.AllCollectorProgress() {
			put("forwarded_sequence", float64(progress.Seq), progress.Collector)
			put("forward_status", float64(progress.Stage), progress.Collector)
		}
		put("warnings", float64(len(warnings())))
	})
}

// NewBackupCollector returns a collector for the age of the backups that this witness keeps.
func NewBackupCollector(status func() backup.Status) prometheus.Collector {
	return newTableCollector("quorate_backup_", map[string]metric{
		"last_success_timestamp_seconds": newGauge("Unix time at which this witness last wrote a backup or found " +
			"its newest backup up to date. 0 if there is no backup."),
		"stale": newGauge(
			"1 while the newest backup on this witness is older than the configuration allows.",
		),
	}, func(put sink) {
		st := status()
		put("last_success_timestamp_seconds", float64(max(0, st.LastUpToDate.UnixMilli()))/1000)
		put("stale", boolToFloat(st.Overdue))
	})
}

// NewPortCollector returns a collector for the quota usage of the network ports, and for the
// connections of each limiter. The key of limiters is the name of the port.
func NewPortCollector(usage func() []connlimit.Usage, limiters map[string]*connlimit.Limiter) prometheus.Collector {
	return newTableCollector("quorate_", map[string]metric{
		"quota_used_ratio": newGauge("Quota usage for the resource in the 'resource' label, from 0 to 1 (exhausted). "+
			"A resource can have per-client quotas and a total quota. The metric shows the highest usage among them.",
			"port", "resource"),
		"connections_unauthenticated": newGauge("Number of open connections whose client has not been identified.",
			"port"),
		"connections_authenticated": newGauge("Number of open connections whose client has been identified.", "port"),
		"connections_evicted_total": newCounter(
			"Number of connections that were closed to free capacity for a new connection.", "port",
		),
	}, func(put sink) {
		for _, u := range usage() {
			put("quota_used_ratio", u.Ratio(), u.Port, u.Resource)
		}
		for port, l := range limiters {
			unknown, known, evicted := l.Stats()
			put("connections_unauthenticated", float64(unknown), port)
			put("connections_authenticated", float64(known), port)
			put("connections_evicted_total", float64(evicted), port)
		}
	})
}

// NewDriftCollector returns a collector that counts the findings of the last drift check, by their
// ID. The drift check compares the witnesses with each other.
func NewDriftCollector(found func() []drift.Difference) prometheus.Collector {
	return newTableCollector("quorate_", map[string]metric{
		"drift_findings": newGauge("Number of problems found on the witnesses. Examples are expiring certificates and "+
			"settings that differ (drift). "+
			"The 'id' label names the kind of problem.", "id"),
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
