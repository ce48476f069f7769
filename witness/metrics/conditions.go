package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/alert"
)

// maxConditions bounds the series of single conditions: a lost site has one for each of its clusters.
const maxConditions = 500

// NewConditionCollector shows what is wrong now. It may reorder what all returns.
func NewConditionCollector(all func() []alert.Condition) prometheus.Collector {
	return newTable("quorate_", map[string]metric{
		"condition": gauge("1 for each current problem, limited to the 500 most severe. "+
			"The suppressed label is true while a recovery plan or a maintenance window suppresses notifications.", "kind", "severity", "subject", "cluster", "site", "tier", "suppressed"),
		"conditions": gauge("Number of current problems.", "kind", "severity"),
	}, func(put sink) {
		list, shown, count := all(), map[[2]string]bool{}, map[[2]string]float64{}
		slices.SortStableFunc(list, func(a, b alert.Condition) int {
			return slices.Index(alert.Severities, b.Severity) - slices.Index(alert.Severities, a.Severity)
		})
		for i := range list {
			c := &list[i]
			count[[2]string{c.Kind, c.Severity}]++
			if key := [2]string{c.Kind, escape.MetricLabel(c.Subject)}; !shown[key] && len(shown) < maxConditions { // several witnesses may say the same
				shown[key] = true
				put("condition", 1, c.Kind, c.Severity, c.Subject, c.Cluster, c.Site, c.Tier, strconv.FormatBool(c.SuppressedBy != ""))
			}
		}
		for key, n := range count {
			put("conditions", n, key[:]...)
		}
	})
}
