package consensus

import "github.com/prometheus/client_golang/prometheus"

// metrics is the Prometheus collector of a node.
type metrics struct {
	node *Node

	apply          prometheus.Histogram
	forwards       *prometheus.CounterVec
	rounds         *prometheus.CounterVec
	earlyElections *prometheus.CounterVec
	checkpoints    prometheus.Counter
	dropped        prometheus.Counter
	pauses         prometheus.Counter
	stalls         prometheus.Counter

	gauges []*prometheus.Desc // gauges are in the order of the values in Collect.
}

var _ prometheus.Collector = (*metrics)(nil)

func newMetrics(n *Node) *metrics {
	const ns, sub = "quorate", "raft"
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(ns, sub, name), help, nil, nil)
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help})
	}
	vec := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help},
			[]string{label})
	}
	return &metrics{
		node: n,
		apply: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: ns,
			Subsystem: sub,
			Name:      "apply_duration_seconds",
			Help:      "Time to apply one batch of committed Raft log entries.",
			Buckets:   prometheus.ExponentialBuckets(50e-6, 4, 8), // The buckets range from 50 µs to 0.8 s.
		}),
		forwards: vec("forwarded_requests_total", "Requests forwarded to the Raft leader.", "call"),
		rounds: vec("leadership_checks_total",
			"Number of times that the Raft leader asked a quorum to confirm that it is still the leader.", "outcome"),
		earlyElections: vec("early_elections_total",
			"Raft elections that this witness started before the usual timeout, "+
				"because the Raft leader was gone.", "reason"),
		checkpoints: counter("lease_checkpoints_total",
			"Number of times that the remaining TTL of a lease was saved in the Raft log."),
		dropped: counter("event_batches_dropped_total",
			"Batches of events that this witness dropped because it could not process them fast enough."),
		pauses: counter("process_pauses_total",
			"Number of times that the witness process was paused, for example by a suspended machine. "+
				"After each pause, the TTL of every lease restarts."),
		stalls: counter("disk_stalls_total",
			"Number of times that this witness disconnected from the others because a Raft log write stalled."),
		gauges: []*prometheus.Desc{
			desc("is_leader", "1 if this witness is the Raft leader and is ready, otherwise 0."),
			desc("term", "Raft term of the last applied entry."),
			desc("applied_index", "Raft log index of the last applied entry."),
			desc("state_digest", "Checksum (48 bits) of the replicated state. "+
				"It must be equal on all witnesses at the same applied_index."),
			desc("leases", "Number of leases in the replicated state."),
			desc("contact_age_seconds",
				"Time since the last confirmed contact with a quorum, or -1 if there has been none."),
			desc("disk_write_age_seconds", "Age of the oldest Raft log write in progress."),
		},
	}
}

// collectors returns the histogram and the counters. The gauges are computed in Collect.
func (m *metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.apply, m.forwards, m.rounds, m.earlyElections, m.checkpoints, m.dropped, m.pauses, m.stalls,
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.collectors() {
		c.Describe(ch)
	}
	for _, d := range m.gauges {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.collectors() {
		c.Collect(ch)
	}
	// The index and the digest come from the same state, because they are compared between
	// witnesses as a pair. A float64 holds 48 bits of the digest exactly.
	s := m.node.State()
	leads := 0.0
	if m.node.IsLeader() {
		leads = 1
	}
	leases := 0
	for range s.KV.Leases() {
		leases++
	}
	// The constant never is reported as -1. In seconds it would be 292 years, which would distort
	// every graph.
	contact := -1.0
	if c := m.node.ContactAge(); c != never {
		contact = c.Seconds()
	}
	digest, disk := float64(s.Digest()&(1<<48-1)), m.node.stores.log.timer.oldestPendingAge().Seconds()
	for i, v := range []float64{leads, float64(s.Term), float64(s.Index), digest, float64(leases), contact, disk} {
		ch <- prometheus.MustNewConstMetric(m.gauges[i], prometheus.GaugeValue, v)
	}
}
