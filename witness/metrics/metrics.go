// Package metrics shows a witness to Prometheus, to its own log and to Go's profiler.
//
// It keeps no numbers: a collector reads the state, or the part that it is given, when it is scraped,
// and costs nothing in between. Parts that count what passes through them, such as the DNS server,
// have collectors of their own. Start at [State].
package metrics

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/entry"
)

// metric describes one family. It is a gauge unless it is made by [counter].
type metric struct {
	kind   prometheus.ValueType
	help   string
	labels []string
}

func gauge(help string, labels ...string) metric { return metric{prometheus.GaugeValue, help, labels} }

func counter(help string, labels ...string) metric {
	return metric{prometheus.CounterValue, help, labels}
}

// sink takes one value of a metric of a table, by its name there.
type sink func(name string, v float64, labels ...string)

// table is a collector that asks for its values when it is scraped.
type table struct {
	metrics map[string]metric
	desc    map[string]*prometheus.Desc
	values  func(sink)
}

func newTable(prefix string, metrics map[string]metric, values func(sink)) *table {
	t := &table{metrics, map[string]*prometheus.Desc{}, values}
	for name, m := range metrics {
		t.desc[name] = prometheus.NewDesc(prefix+name, m.help, m.labels, nil)
	}
	return t
}

func (t *table) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range t.desc {
		ch <- d
	}
}

func (t *table) Collect(ch chan<- prometheus.Metric) {
	t.values(func(name string, v float64, labels ...string) {
		escaped := make([]string, len(labels)) // they may be by others: a holder names itself
		for i := range labels {
			escaped[i] = escape.MetricLabel(labels[i])
		}
		ch <- prometheus.MustNewConstMetric(t.desc[name], t.metrics[name].kind, v, escaped...)
	})
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var slogLevels = map[string]slog.Level{entry.SeverityInfo: slog.LevelInfo, entry.SeverityWarn: slog.LevelWarn, entry.SeverityAlert: slog.LevelError}

// NewEventRecorder returns what logs and counts the events of an entry. Late ones say when they were, and raise no alarm by level, field or counter.
func NewEventRecorder(log *slog.Logger, reg prometheus.Registerer) func(index uint64, evs []entry.Event, late bool) {
	count := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_events_total", Help: "Number of events in the audit log, by kind and level.",
	}, []string{"kind", "level"})
	reg.MustRegister(count)
	return func(_ uint64, evs []entry.Event, late bool) {
		for i := range evs {
			ev := &evs[i]
			if late {
				log.Info("earlier, at "+time.UnixMilli(ev.Wall).UTC().Format(time.RFC3339)+": "+ev.Text(), "past", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host)
				continue
			}
			count.WithLabelValues(ev.Kind, ev.Severity).Inc()
			log.Log(context.Background(), slogLevels[ev.Severity], ev.Text(),
				"event", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host, "epoch", ev.Epoch, "rule", ev.Rule)
		}
	}
}
