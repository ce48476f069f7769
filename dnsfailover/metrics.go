package dnsfailover

import (
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the Prometheus metrics of the DNS server.
type metrics struct {
	queries       *prometheus.CounterVec
	dropped       *prometheus.CounterVec
	limited       *prometheus.CounterVec
	notifies      *prometheus.CounterVec
	secondaryLag  *prometheus.GaugeVec
	fast          prometheus.Counter
	refused       prometheus.Counter
	viewHasErrors prometheus.Gauge
	index         prometheus.Gauge
	tcpConns      prometheus.Gauge
}

// newMetrics creates the server's metrics and registers them with reg. It also returns the
// collector that adds the fast path's counters to them. The two functions are called on each
// scrape.
func newMetrics(
	reg prometheus.Registerer, viewAge, contactAge func() time.Duration,
) (*metrics, *counterCollector, error) {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "quorate", Subsystem: "dns", Name: name, Help: help}
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts(opts(name, help)))
	}
	m := &metrics{
		queries: prometheus.NewCounterVec(prometheus.CounterOpts(opts("queries_total",
			"Number of DNS queries answered, by type, response code and transport.")),
			[]string{"type", "rcode", "transport"}),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts(opts("dropped_total",
			"Number of DNS packets dropped without a response, by reason and transport.")),
			[]string{"reason", "transport"}),
		limited: prometheus.NewCounterVec(prometheus.CounterOpts(opts("rate_limited_total",
			"Number of UDP responses that were dropped or truncated because of the rate limit. "+
				"A truncated response makes the client retry over TCP.")),
			[]string{"action"}),
		notifies: prometheus.NewCounterVec(prometheus.CounterOpts(opts("notifies_total",
			"Number of NOTIFY messages to secondary name servers, by outcome.")), []string{"outcome"}),
		secondaryLag: prometheus.NewGaugeVec(prometheus.GaugeOpts(opts("secondary_lag_seconds",
			"How long a secondary DNS server has had an outdated copy of the zone, or 0 if its copy is current. "+
				"Measured at the last NOTIFY.")),
			[]string{"secondary"}),
		fast: prometheus.NewCounter(prometheus.CounterOpts(opts("fast_path_queries_total",
			"Number of DNS queries answered with a precomputed response."))),
		refused: prometheus.NewCounter(prometheus.CounterOpts(opts("tcp_rejected_total",
			"Number of TCP connections to the DNS server that were rejected because too many were open."))),
		viewHasErrors: gauge("view_has_errors",
			"1 if the DNS data being served has errors, otherwise 0. The log of the witness lists the errors."),
		index: gauge("view_index", "Raft log index of the DNS data being served."),
		tcpConns: gauge("tcp_connections",
			"Number of open TCP connections to the DNS server."),
	}
	ages := []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts("view_age_seconds",
			"Time since this witness last loaded new DNS data.")),
			func() float64 { return viewAge().Seconds() }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts("contact_age_seconds",
			"Time since this witness last confirmed contact with a quorum.")),
			func() float64 { return contactAge().Seconds() }),
	}
	// This collector exports m.queries and m.limited. It updates m.fast, so it is registered before
	// m.fast.
	t := &counterCollector{m: m}
	for _, c := range append(ages, t, m.fast, m.notifies, m.secondaryLag, m.dropped, m.refused, m.viewHasErrors,
		m.index, m.tcpConns) {
		if err := reg.Register(c); err != nil {
			return nil, nil, err
		}
	}
	return m, t, nil
}

// countResult counts one packet of the slow path as either answered or dropped. The slow path
// handles all queries that are not answered from prebuilt bytes, and those are counted by
// counterCollector.
func (m *metrics) countResult(r queryResult, via transport) {
	if r.dropped != "" {
		m.dropped.WithLabelValues(r.dropped, string(via)).Inc()
		return
	}
	m.queries.WithLabelValues(r.qtype, dns.RcodeToString[r.rcode], string(via)).Inc()
}
