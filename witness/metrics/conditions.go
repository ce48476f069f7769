package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/alert"
)

// maxConditions limits the number of series for individual conditions. The loss of a site causes
// one condition for each of its clusters.
const maxConditions = 500

// NewConditionCollector returns a collector for the conditions, which are the current problems. It
// calls all at each scrape, and may reorder the returned slice.
func NewConditionCollector(all func() []alert.Condition) prometheus.Collector {
	return newTableCollector("quorate_", map[string]metric{
		"condition": newGauge("One series with the value 1 for each current problem. "+
			"Only the 500 most severe problems are exported. "+
			"The suppressed label is true while a recovery plan or a maintenance window suppresses notifications.",
			"kind", "severity", "subject", "cluster", "site", "tier", "suppressed"),
		"conditions": newGauge("Number of current problems.", "kind", "severity"),
	}, func(put sink) {
		list := all()
		shown := map[[2]string]bool{}
		count := map[[2]string]float64{}
		// alert.Severities is in ascending order, so this puts the most severe conditions first.
		slices.SortStableFunc(list, func(a, b alert.Condition) int {
			return slices.Index(alert.Severities, b.Severity) - slices.Index(alert.Severities, a.Severity)
		})
		for i := range list {
			c := &list[i]
			count[[2]string{c.Kind, c.Severity}]++
			// Several witnesses may report the same condition.
			key := [2]string{c.Kind, escape.MetricLabel(c.Subject)}
			if !shown[key] && len(shown) < maxConditions {
				shown[key] = true
				put("condition", 1, c.Kind, c.Severity, c.Subject, c.Cluster, c.Site, c.Tier,
					strconv.FormatBool(c.SuppressedBy != ""))
			}
		}
		for key, n := range count {
			put("conditions", n, key[:]...)
		}
	})
}
