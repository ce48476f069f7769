package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

var stateMetrics = map[string]metric{
	"health":                  gauge("How protected the witnesses are: 0 protected, 3 unprotected, 7 down.", "word", "cause"),
	"witness_able":            gauge("1 if the witness can be relied on, as far as this one knows: it answers, and stores the log. The cause says what keeps it from that.", "witness", "cause"),
	"cluster_health":          gauge("How protected the cluster is now: 0 protected, 1 partial, 2 unfenced, 3 unprotected, 4 switchover, 5 suspect, 6 failover, 7 down.", "cluster", "word", "cause"),
	"cluster_room_used_ratio": gauge("How full the fullest part of the cluster's room for keys is, 0 to 1.", "cluster"),
	"cluster_epoch":           gauge("Epoch of the cluster; rises by one with every grant.", "cluster"),
	"cluster_held":            gauge("1 while the holder's lease is dead and its leader key is kept.", "cluster"),
	"cluster_vacant":          gauge("1 while nobody holds the cluster.", "cluster"),
	"cluster_holder":          gauge("1 for the member that holds the cluster.", "cluster", "member"),
	"cluster_outage_seconds":  gauge("How long clients could not write in the latest failover, switchover or interruption of which that is known.", "cluster"),
	"qnetd_voting":            gauge("1 while the quorum device of a corosync cluster gives a full vote.", "cluster"),
	"qnetd_moving":            gauge("1 while the vote of a corosync cluster is withdrawn from its holder and nobody else has it yet.", "cluster"),
	"host_fenced":             gauge("1 while the host is proven off and has not been seen on since.", "host"),
	"approvals_waiting":       gauge("Requests that wait for a second person."),
	"host_fenceable":          gauge("1 if some witness could power the host off now, 0 if none could that has looked; absent while that is not known.", "host"),
	"fence_path_ready":        gauge("1 if the witness could use the fence device of the host when it last looked.", "host", "device", "witness"),
	"fence_device_wrong":      gauge("1 while the off of the fence device proves nothing, as it said so while the host was alive.", "host", "device"),
	"fence_device_proven":     gauge("1 once the fence device went off together with the host, 0 while it may be that of another machine.", "host", "device"),
	"host_off_seconds":        gauge("How long a power-off of the host usually takes until it is proven.", "host"),
	"certificate_end_seconds": gauge("When the latest certificate of a witness or a client ends, in Unix time.", "kind", "name"),
	"drill_trouble":           gauge("1 while the last result of the drill is bad, and nobody has accepted it. The verdict says how.", "drill", "verdict"),
	"drill_passed_seconds":    gauge("When the drill last passed, in Unix time; 0 = never.", "drill", "kind"),
	"drill_deadline_seconds":  gauge("After when its next date is missed, in Unix time. It is in the past while no witness leads to say so.", "drill"),
	"actions_pending":         gauge("Power actions that are planned and not finished."),
	"kv_revision":             gauge("Revision of the key space."),
	"kv_bytes":                gauge("Size of the key space with its history."),
	"config_version":          gauge("Log index of the configuration."),
	"dns_index":               gauge("Log index of the last change of a DNS answer."),
	"cluster_time_seconds":    gauge("Cluster time: how long the witness cluster has been led."),

	"cluster_failover_automatic": gauge("1 if the running cluster would fail over without an operator in the scenario (host, host-and-bmc, site). "+
		"The outcome is automatic, untested or assumed for 1, and manual or unknown for 0.", "cluster", "scenario", "outcome"),
	"cluster_failover_seconds": gauge("Expected time of an automatic failover in the scenario, and the evidence that it would use. "+
		"With thousands of clusters, each scrape updates only some.", "cluster", "scenario", "evidence"),
	"cluster_failover_loss": gauge("Expected data loss of that failover, in bytes of WAL or in the positions of a lease. "+
		"It is a bound only if the replication is synchronous.", "cluster", "scenario", "replication"),
	"cluster_evidence_lost":    gauge("1 if the cluster was set up for this kind of evidence and no longer is.", "cluster", "evidence"),
	"cluster_sync_at_one_site": gauge("1 if all synchronous standbys are at the primary's site; absent otherwise.", "cluster"),
}

// State shows the agreed state.
func State(view func() witness.View) prometheus.Collector {
	var cache forecast.Cache
	return newTable("quorate_", stateMetrics, func(put sink) { putState(put, view(), &cache) })
}

func putState(put sink, v witness.View, cache *forecast.Cache) {
	s := v.State
	health := func(name string, h health.Health, labels ...string) {
		put(name, float64(h.Word.Rank()), append(labels, string(h.Word), h.Cause)...)
	}
	health("health", v.Witnesses())
	for _, name := range v.Voters {
		able, cause := v.Ability(name)
		put("witness_able", flag(able), name, cause)
	}
	for name, c := range corosync.Clusters(&s.Registry) {
		put("qnetd_voting", flag(corosync.Voting(c) == ""), name)
		put("qnetd_moving", flag(c.Moving()), name)
	}
	var forecasts []clusterForecast
	for name, c := range s.Clusters() {
		h := v.Health(name)
		health("cluster_health", h, name)
		putOutlook(put, v, c, &h)
		if h.Outlook.Host.IsAutomatic() {
			forecasts = append(forecasts, clusterForecast{cluster: c, health: h})
		}
		_, used := s.RoomUsed(c)
		put("cluster_room_used_ratio", used, name)
		put("cluster_epoch", float64(c.Epoch), name)
		put("cluster_held", flag(c.PendingFence != nil), name)
		put("cluster_vacant", flag(c.Holder == ""), name)
		if c.Holder != "" {
			put("cluster_holder", 1, name, c.Holder)
		}
		for _, run := range slices.Backward(c.Runs) {
			if outage, _, observed := run.Outage(); observed {
				put("cluster_outage_seconds", outage.Seconds(), name)
				break
			}
		}
	}
	putForecasts(put, v, cache, forecasts)
	for i := range s.Config.Hosts {
		name := s.Config.Hosts[i].Name
		h := s.Host(name)
		put("host_fenced", flag(h.Fenced), name)
		for _, p := range h.Paths {
			put("fence_path_ready", flag(p.Ready), name, p.Device, p.Witness)
		}
		for device := range switching(&s.Config.Hosts[i], h) {
			trust := s.Trust(name, device)
			put("fence_device_wrong", flag(trust.Wrong != ""), name, device)
			put("fence_device_proven", flag(trust.Follows), name, device)
		}
		if can, cannot := len(s.Fencers(name)) > 0, s.NobodyCan(name); can || cannot {
			put("host_fenceable", flag(can), name)
		}
		if len(h.Took) > 0 {
			put("host_off_seconds", h.Baseline().Seconds(), name)
		}
	}
	ends := map[[2]string]int64{}
	for _, c := range s.Certificates() {
		ends[[2]string{c.Kind, c.Name}] = max(ends[[2]string{c.Kind, c.Name}], c.Until)
	}
	for who, until := range ends {
		put("certificate_end_seconds", float64(until), who[0], who[1])
	}
	putDrills(put, s)
	waiting := 0
	for _, r := range s.Requests() {
		if r.Status == cluster.StatusApproval {
			waiting++
		}
	}
	put("approvals_waiting", float64(waiting))
	put("actions_pending", float64(len(s.PendingActions())))
	put("kv_revision", float64(s.KV.Revision()))
	put("kv_bytes", float64(s.KV.Size()))
	put("config_version", float64(s.ConfigVersion))
	put("dns_index", float64(s.DNSIndex))
	put("cluster_time_seconds", s.Now.Sub(0).Seconds())
}

// switching returns the fence devices of a host, each once, though it may stand in several
// levels. A person or a watchdog is left out: nothing could ever prove them.
func switching(spec *host.Host, h *host.HostState) map[string]bool {
	devices := map[string]bool{}
	for _, step := range spec.Fence {
		devices[step.Device] = true
	}
	for _, p := range h.Paths {
		if p.Detail == host.PathPassive {
			delete(devices, p.Device)
		}
	}
	return devices
}
