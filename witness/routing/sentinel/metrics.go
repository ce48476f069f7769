package sentinel

import "github.com/prometheus/client_golang/prometheus"

// These are the reasons for which the server closes a connection.
const (
	reasonNoQuorum = "no_quorum"
	reasonSlow     = "slow"
	reasonRevoked  = "revoked"
	reasonProtocol = "protocol_error"
)

type metrics struct {
	listening, subscriberCount prometheus.Gauge
	commandCount               prometheus.Counter
	disconnects                *prometheus.CounterVec
}

func newMetrics() metrics {
	return metrics{
		listening: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quorate_sentinel_listening",
			Help: "1 if the Sentinel port is open. A witness without a quorum closes the port.",
		}),
		subscriberCount: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quorate_sentinel_subscribers",
			Help: "Number of open Sentinel connections that have subscribed to events.",
		}),
		commandCount: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quorate_sentinel_commands_total",
			Help: "Number of commands that the Sentinel port has received.",
		}),
		disconnects: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quorate_sentinel_disconnects_total",
			Help: "Number of Sentinel connections that the witness has closed. The 'reason' label is no_quorum, " +
				"slow, revoked or protocol_error.",
		}, []string{"reason"}),
	}
}

func (m *metrics) listCollectors() []prometheus.Collector {
	return []prometheus.Collector{m.listening, m.subscriberCount, m.commandCount, m.disconnects}
}

// Describe implements [prometheus.Collector].
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, collector := range m.listCollectors() {
		collector.Describe(out)
	}
}

// Collect implements [prometheus.Collector].
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	for _, collector := range m.listCollectors() {
		collector.Collect(out)
	}
}
