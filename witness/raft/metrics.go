package raft

import "github.com/prometheus/client_golang/prometheus"

// metrics is the node as Prometheus sees it.
type metrics struct {
	node *Node

	apply    prometheus.Histogram
	forwards *prometheus.CounterVec
	rounds   *prometheus.CounterVec
	early    *prometheus.CounterVec
	marks    prometheus.Counter
	dropped  prometheus.Counter
	pauses   prometheus.Counter
	stalls   prometheus.Counter

	gauges []*prometheus.Desc // in the order of Collect
}

var _ prometheus.Collector = (*metrics)(nil)

func newMetrics(n *Node) *metrics {
	const ns, sub = "quorate", "node"
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(ns, sub, name), help, nil, nil)
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help})
	}
	vec := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help}, []string{label})
	}
	return &metrics{
		node: n,
		apply: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: ns, Subsystem: sub, Name: "apply_seconds", Help: "Time to apply one batch of committed entries.",
			Buckets: prometheus.ExponentialBuckets(50e-6, 4, 8), // 50 µs to 0.8 s
		}),
		forwards: vec("forwards_total", "Requests sent on to the leader.", "call"),
		rounds:   vec("verify_rounds_total", "Quorum rounds by which a leader proved its leadership.", "outcome"),
		early:    vec("early_elections_total", "Times that this follower was made to stand for election before Raft's own timer.", "reason"),
		marks:    counter("lease_marks_total", "Leases about which the time left was written to the log, as nobody renewed them for a while."),
		dropped:  counter("event_batches_dropped_total", "Event batches lost because their listener was too slow."),
		pauses:   counter("pauses_total", "Pauses of this process after which all leases got their full time again."),
		stalls:   counter("disk_stalls_total", "Times that a log write took too long and the node left its peers."),
		gauges: []*prometheus.Desc{
			desc("leader", "1 if this witness leads and is ready."),
			desc("term", "Raft term of the last applied entry."),
			desc("applied_index", "Log index of the last applied entry."),
			desc("state_digest", "Low 48 bits of the rolling state digest; equal on all witnesses at the same applied_index."),
			desc("leases", "Leases that exist."),
			desc("contact_age_seconds", "Age of the last confirmed contact with a quorum; -1 = none yet."),
			desc("disk_write_age_seconds", "How long the oldest log write under way has taken."),
		},
	}
}

func (m *metrics) counters() []prometheus.Collector {
	return []prometheus.Collector{m.apply, m.forwards, m.rounds, m.early, m.marks, m.dropped, m.pauses, m.stalls}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.counters() {
		c.Describe(ch)
	}
	for _, d := range m.gauges {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.counters() {
		c.Collect(ch)
	}
	// One state for index and digest: they are compared between witnesses as a pair. A
	// float64 holds 48 bits of the digest exactly.
	s := m.node.State()
	leads := 0.0
	if m.node.IsLeader() {
		leads = 1
	}
	leases := 0
	for range s.KV.Leases() {
		leases++
	}
	// As seconds, "never" would be 292 years, and spoil every graph.
	contact := -1.0
	if c := m.node.Contact(); c != never {
		contact = c.Seconds()
	}
	digest, disk := float64(s.Digest()&(1<<48-1)), m.node.stores.log.timer.age().Seconds()
	for i, v := range []float64{leads, float64(s.Term), float64(s.Index), digest, float64(leases), contact, disk} {
		ch <- prometheus.MustNewConstMetric(m.gauges[i], prometheus.GaugeValue, v)
	}
}
