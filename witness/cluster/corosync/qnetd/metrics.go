package qnetd

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
)

// metrics holds the Prometheus metrics for the clients of one witness. It omits which partition has
// the vote, because that is replicated state and the same on every witness.
type metrics struct {
	accepted, received, sent prometheus.Counter
	batch, commit            prometheus.Histogram
	clients, unauthenticated prometheus.GaugeFunc
	contact                  prometheus.GaugeFunc
}

func newMetrics(s *Server) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_qnetd_" + name, Help: help})
	}
	gauge := func(name, help string, f func() float64) prometheus.GaugeFunc {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_qnetd_" + name, Help: help}, f)
	}
	countUnauthenticated := func() float64 { n, _, _ := s.connLimiter.Stats(); return float64(n) }
	return metrics{
		accepted: counter("connections_total", "Number of accepted qnetd connections."),
		received: counter("messages_received_total", "Number of messages received from corosync-qdevice clients."),
		sent:     counter("messages_sent_total", "Number of messages sent to corosync-qdevice clients."),
		batch: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "quorate_qnetd_batch_messages",
			Help: "Number of corosync-qdevice messages in each Raft log entry.",
			Buckets: prometheus.ExponentialBuckets(1,
				2, 9), // This covers 1 to maxBatchSize.
		}),
		commit: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "quorate_qnetd_commit_duration_seconds",
			Help: "Time from sending a batch of corosync-qdevice messages to the Raft leader until its response.",
			Buckets: prometheus.ExponentialBuckets(0.001,
				2, 13), // This covers 1 ms to proposeTimeout.
		}),
		clients: gauge("clients", "Number of corosync-qdevice clients with a session on this witness.",
			func() float64 { return float64(s.ClientCount()) }),
		unauthenticated: gauge("unauthenticated_connections", "Number of qnetd connections whose client has not "+
			"completed the qdevice handshake yet.",
			countUnauthenticated),
		contact: gauge("contact_age_seconds",
			"Time since the last confirmed contact with the Raft leader. -1 if there has been no contact.",
			func() float64 {
				age, ok := s.contact.age()
				if !ok {
					return -1
				}
				return age.Seconds()
			}),
	}
}

// Describe implements prometheus.Collector. It must not be called before Open has returned.
func (s *Server) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range s.metrics.allCollectors() {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (s *Server) Collect(ch chan<- prometheus.Metric) {
	for _, c := range s.metrics.allCollectors() {
		c.Collect(ch)
	}
}

func (m *metrics) allCollectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.accepted, m.received, m.sent, m.batch, m.commit, m.clients, m.unauthenticated, m.contact,
	}
}

// ConnUsage returns how much of the limits for unauthenticated and authenticated connections is in
// use. It leaves out the limiter's third resource, which is memory.
func (s *Server) ConnUsage() []connlimit.Usage { return s.connLimiter.Usage()[:2] }
