package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// Checker knows of the synthetic checks, and how far standbys are behind.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
	Lags(each func(cluster, member string, bytes int64, delay time.Duration))
}

// Checks shows what this witness itself has found: the others are scraped too.
func Checks(node witness.Node, checker Checker) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"check_success":                              gauge("1 if the last attempt of this witness has passed; absent while it has no verdict.", "check", "driver", "cluster"),
		"check_duration_seconds":                     gauge("How long that attempt took.", "check", "driver", "cluster"),
		"check_certificate_expiry_timestamp_seconds": gauge("When the first certificate of the chain ends, in Unix time.", "check", "driver", "cluster"),
		"check_backup_timestamp_seconds":             gauge("When the newest backup of the cluster ended, in Unix time.", "check", "driver", "cluster"),
		"replication_lag_bytes":                      gauge("How far the standby is behind at least, by what the members report. A lease counts in the unit of its positions.", "cluster", "member"),
		"replication_lag_seconds":                    gauge("How old the first write is at least that the standby lacks.", "cluster", "member"),
	}, func(put sink) {
		for _, c := range checker.Statuses(node.View()) {
			for _, r := range c.Results {
				if r.Witness != node.Name() {
					continue
				}
				labels := []string{c.Name, c.Driver, c.Cluster}
				put("check_success", flag(r.OK), labels...)
				put("check_duration_seconds", r.Took, labels...)
				if r.Expires != 0 {
					put("check_certificate_expiry_timestamp_seconds", float64(r.Expires), labels...)
				}
				if r.BackedUp != 0 {
					put("check_backup_timestamp_seconds", float64(r.BackedUp), labels...)
				}
			}
		}
		checker.Lags(func(cluster, member string, bytes int64, delay time.Duration) {
			put("replication_lag_bytes", float64(bytes), cluster, member)
			put("replication_lag_seconds", delay.Seconds(), cluster, member)
		})
	})
}
