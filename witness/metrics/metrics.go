// Package metrics exposes a witness to Prometheus, to its own log and to Go's profiler.
//
// The collectors keep no values. Each one reads the state, or the component that it is given, when
// it is scraped, and costs nothing between scrapes. Components that count their own traffic, such
// as the DNS server, have their own collectors. Start reading at [NewStateCollector].
package metrics

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/entry"
)

// metric describes one Prometheus metric family. Use newGauge or newCounter to create it.
type metric struct {
	kind   prometheus.ValueType
	help   string
	labels []string
}

func newGauge(help string, labels ...string) metric {
	return metric{prometheus.GaugeValue, help, labels}
}

func newCounter(help string, labels ...string) metric {
	return metric{prometheus.CounterValue, help, labels}
}

// sink receives one sample of a metric. name is the metric's key in its tableCollector, without the
// prefix.
type sink func(name string, v float64, labels ...string)

// tableCollector is a Prometheus collector for a fixed table of metrics. It calls values at each
// scrape to get their samples.
type tableCollector struct {
	metrics map[string]metric
	desc    map[string]*prometheus.Desc
	values  func(sink)
}

// newTableCollector returns a collector that exports each metric under its key, preceded by prefix.
func newTableCollector(prefix string, metrics map[string]metric, values func(sink)) *tableCollector {
	t := &tableCollector{metrics, map[string]*prometheus.Desc{}, values}
	for name, m := range metrics {
		t.desc[name] = prometheus.NewDesc(prefix+name, m.help, m.labels, nil)
	}
	return t
}

// Describe implements prometheus.Collector.
func (t *tableCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range t.desc {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (t *tableCollector) Collect(ch chan<- prometheus.Metric) {
	t.values(func(name string, v float64, labels ...string) {
		// Label values may come from clients. For example, a primary chooses its own name.
		escaped := make([]string, len(labels))
		for i := range labels {
			escaped[i] = escape.MetricLabel(labels[i])
		}
		ch <- prometheus.MustNewConstMetric(t.desc[name], t.metrics[name].kind, v, escaped...)
	})
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var slogLevels = map[string]slog.Level{
	entry.SeverityInfo:  slog.LevelInfo,
	entry.SeverityWarn:  slog.LevelWarn,
	entry.SeverityAlert: slog.LevelError,
}

// NewEventRecorder returns a function that logs the events of a Raft log entry, and counts them in
// a metric that it registers with reg.
//
// If late is true, the events happened earlier. They are logged at the info level with their
// original time and a different field name, and are not counted, so that they trigger no alerts.
func NewEventRecorder(log *slog.Logger, reg prometheus.Registerer) func(index uint64, evs []entry.Event, late bool) {
	count := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_events_total", Help: "Number of events in the audit log, by kind and level.",
	}, []string{"kind", "level"})
	reg.MustRegister(count)
	return func(_ uint64, evs []entry.Event, late bool) {
		for i := range evs {
			ev := &evs[i]
			if late {
				when := time.UnixMilli(ev.Wall).UTC().Format(time.RFC3339)
				log.Info("earlier, at "+when+": "+ev.Text(),
					"past", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host)
				continue
			}
			count.WithLabelValues(ev.Kind, ev.Severity).Inc()
			log.Log(context.Background(), slogLevels[ev.Severity], ev.Text(),
				"event", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host, "epoch", ev.Epoch, "rule",
				ev.Rule)
		}
	}
}
