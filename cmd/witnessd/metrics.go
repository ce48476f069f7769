package main

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness"
	"quorate/witness/cluster/report"
	"quorate/witness/escape"
)

// stateMetrics shows the agreed state to Prometheus. It reads the state when
// it is scraped, so it costs nothing in between.
type stateMetrics struct {
	view func() witness.View
	desc map[string]*prometheus.Desc
}

func newStateMetrics(view func() witness.View) *stateMetrics {
	m := &stateMetrics{view: view, desc: map[string]*prometheus.Desc{}}
	for name, d := range map[string]struct {
		help   string
		labels []string
	}{
		"health":                  {"How protected the witnesses are: 0 protected, 2 unprotected, 6 down.", []string{"word", "cause"}},
		"witness_able":            {"1 if the witness can be relied on, as far as this one knows: it answers, and stores the log. The cause says what keeps it from that.", []string{"witness", "cause"}},
		"cluster_health":          {"How protected the cluster is now: 0 protected, 1 unfenced, 2 unprotected, 3 switchover, 4 suspect, 5 failover, 6 down.", []string{"cluster", "word", "cause"}},
		"cluster_room_used_ratio": {"How full the fullest part of the cluster's room for keys is, 0 to 1.", []string{"cluster"}},
		"cluster_epoch":           {"Epoch of the cluster; rises by one with every grant.", []string{"cluster"}},
		"cluster_held":            {"1 while the holder's lease is dead and its leader key is kept.", []string{"cluster"}},
		"cluster_vacant":          {"1 while nobody holds the cluster.", []string{"cluster"}},
		"cluster_holder":          {"1 for the member that holds the cluster.", []string{"cluster", "member"}},
		"cluster_outage_seconds":  {"How long clients could not write in the latest failover, switchover or interruption of which that is known.", []string{"cluster"}},
		"qnetd_voting":            {"1 while the quorum device of a corosync cluster gives a full vote.", []string{"cluster"}},
		"qnetd_moving":            {"1 while the vote of a corosync cluster is withdrawn from its holder and nobody else has it yet.", []string{"cluster"}},
		"host_fenced":             {"1 while the host is proven off and has not been seen on since.", []string{"host"}},
		"approvals_waiting":       {"Requests that wait for a second person.", nil},
		"host_fenceable":          {"1 if some witness could power the host off now, 0 if none could that has looked; absent while that is not known.", []string{"host"}},
		"fence_path_ready":        {"1 if the witness could use the fence device of the host when it last looked.", []string{"host", "device", "witness"}},
		"fence_device_wrong":      {"1 while the off of the fence device proves nothing, as it said so while the host was alive.", []string{"host", "device"}},
		"fence_device_proven":     {"1 once the fence device went off together with the host, 0 while it may be that of another machine.", []string{"host", "device"}},
		"host_off_seconds":        {"How long a power-off of the host usually takes until it is proven.", []string{"host"}},
		"certificate_end_seconds": {"When the latest certificate of a witness or a client ends, in Unix time.", []string{"kind", "name"}},
		"actions_pending":         {"Power actions that are planned and not finished.", nil},
		"kv_revision":             {"Revision of the key space.", nil},
		"kv_bytes":                {"Size of the key space with its history.", nil},
		"config_version":          {"Log index of the configuration.", nil},
		"dns_index":               {"Log index of the last change of a DNS answer.", nil},
		"cluster_time_seconds":    {"Cluster time: how long the witness cluster has been led.", nil},
	} {
		m.desc[name] = prometheus.NewDesc("quorate_"+name, d.help, d.labels, nil)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *stateMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range m.desc {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *stateMetrics) Collect(ch chan<- prometheus.Metric) {
	v := m.view()
	s := v.State
	gauge := func(name string, v float64, labels ...string) {
		ch <- sample(m.desc[name], prometheus.GaugeValue, v, labels...)
	}
	health := func(name string, h witness.Health, labels ...string) {
		gauge(name, float64(h.Word.Rank()), append(labels, string(h.Word), h.Cause)...)
	}
	health("health", v.Witnesses())
	for _, name := range v.Voters {
		able, cause := v.Ability(name)
		gauge("witness_able", flag(able), name, cause)
	}
	for name, c := range s.Clusters() {
		health("cluster_health", v.Health(name), name)
		_, used := s.RoomUsed(c)
		gauge("cluster_room_used_ratio", used, name)
		gauge("cluster_epoch", float64(c.Epoch), name)
		gauge("cluster_held", flag(c.Guard != nil), name)
		gauge("cluster_vacant", flag(c.Holder == ""), name)
		if c.Quorum != nil {
			gauge("qnetd_voting", flag(c.Voting() == ""), name)
			gauge("qnetd_moving", flag(c.Moving()), name)
		}
		if c.Holder != "" {
			gauge("cluster_holder", 1, name, c.Holder)
		}
		for _, run := range slices.Backward(report.Records(c.Runs)) {
			if run.Sentence() != "" {
				gauge("cluster_outage_seconds", run.Outage, name)
				break
			}
		}
	}
	for i := range s.Config.Hosts {
		name := s.Config.Hosts[i].Name
		h := s.Host(name)
		gauge("host_fenced", flag(h.Fenced), name)
		for _, p := range h.Paths {
			gauge("fence_path_ready", flag(p.Ready), name, p.Device, p.Witness)
		}
		for device := range switching(&s.Config.Hosts[i], h) {
			trust := s.Trust(name, device)
			gauge("fence_device_wrong", flag(trust.Wrong != ""), name, device)
			gauge("fence_device_proven", flag(trust.Follows), name, device)
		}
		if can, cannot := len(s.Fencers(name)) > 0, s.NobodyCan(name); can || cannot {
			gauge("host_fenceable", flag(can), name)
		}
		if len(h.Took) > 0 {
			gauge("host_off_seconds", h.Baseline().Seconds(), name)
		}
	}
	ends := map[[2]string]int64{}
	for _, c := range s.Certificates() {
		ends[[2]string{c.Kind, c.Name}] = max(ends[[2]string{c.Kind, c.Name}], c.Until)
	}
	for who, until := range ends {
		gauge("certificate_end_seconds", float64(until), who[0], who[1])
	}
	waiting := 0
	for _, r := range s.Requests() {
		if r.Status == witness.StatusApproval {
			waiting++
		}
	}
	gauge("approvals_waiting", float64(waiting))
	gauge("actions_pending", float64(len(s.PendingActions())))
	gauge("kv_revision", float64(s.KV.Revision()))
	gauge("kv_bytes", float64(s.KV.Size()))
	gauge("config_version", float64(s.ConfigVersion))
	gauge("dns_index", float64(s.DNSIndex))
	gauge("cluster_time_seconds", s.Now.Seconds())
}

// switching returns the fence devices of a host, each once, though it may stand in several
// levels. A person or a watchdog is left out: nothing could ever prove them.
func switching(spec *witness.Host, h *witness.HostState) map[string]bool {
	devices := map[string]bool{}
	for _, step := range spec.Fence {
		devices[step.Device] = true
	}
	for _, p := range h.Paths {
		if p.Detail == witness.PathPassive {
			delete(devices, p.Device)
		}
	}
	return devices
}

// sample is one value of a metric. Its labels may be by others: a holder names itself.
func sample(desc *prometheus.Desc, kind prometheus.ValueType, v float64, labels ...string) prometheus.Metric {
	escaped := make([]string, len(labels))
	for i := range labels {
		escaped[i] = escape.Label(labels[i])
	}
	return prometheus.MustNewConstMetric(desc, kind, v, escaped...)
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// eventLog turns the events of the state machine into log lines and counts.
type eventLog struct {
	log   *slog.Logger
	count *prometheus.CounterVec
}

func newEventLog(log *slog.Logger, reg prometheus.Registerer) *eventLog {
	e := &eventLog{log: log, count: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_events_total", Help: "Events of the replicated state, by kind and level.",
	}, []string{"kind", "level"})}
	reg.MustRegister(e.count)
	return e
}

var slogLevels = map[string]slog.Level{witness.LevelInfo: slog.LevelInfo, witness.LevelWarn: slog.LevelWarn, witness.LevelAlert: slog.LevelError}

// write logs and counts events. Late ones say when they were, and raise no alarm by level, field or counter.
func (e *eventLog) write(_ uint64, evs []witness.Event, late bool) {
	for i := range evs {
		ev := &evs[i]
		if late {
			e.log.Info("earlier, at "+time.UnixMilli(ev.Wall).UTC().Format(time.RFC3339)+": "+ev.Text, "past", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host)
			continue
		}
		e.count.WithLabelValues(ev.Kind, ev.Level).Inc()
		e.log.Log(context.Background(), slogLevels[ev.Level], ev.Text,
			"event", ev.Kind, "index", ev.Index, "cluster", ev.Cluster, "host", ev.Host, "epoch", ev.Epoch, "rule", ev.Rule)
	}
}
