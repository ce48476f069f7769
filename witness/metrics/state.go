package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

var stateMetrics = map[string]metric{
	"witness_cluster_health": newGauge(
		"Health status of the witness cluster. The value is 0 if protected, 1 if partial (a witness is short of "+
			"CPU time), 3 if unprotected (quorum is at risk) and 7 if down.", "status", "cause",
	),
	"witness_healthy": newGauge("1 if the witness is reachable and can store the Raft log. Each witness reports its "+
		"own view of all witnesses. If the value is 0, the cause label gives the reason.", "witness", "cause"),
	"cluster_health": newGauge("Health status of the cluster. The values are 0 protected, 1 partial, 2 unfenced, 3 "+
		"unprotected, 4 switchover, 5 suspect, 6 failover, 7 down.", "cluster", "status", "cause"),
	"cluster_quota_used_ratio": newGauge(
		"Usage of the cluster's fullest quota in the etcd store, from 0 to 1 (exhausted).", "cluster",
	),
	"cluster_epoch": newGauge("Epoch of the cluster. It increases by one with every promotion.",
		"cluster"),
	"cluster_fencing_pending": newGauge("1 while the primary has lost its lease but is not yet known to have "+
		"stopped. No replica can be promoted during that time.", "cluster"),
	"cluster_no_primary": newGauge("1 while the cluster has no primary.", "cluster"),
	"cluster_primary": newGauge("1 for the member that is the primary of the cluster.",
		"cluster", "member"),
	"cluster_certification_conflicts_total": newCounter("Transactions on a Galera node that conflicted with a write "+
		"on the other node. They either failed certification or were aborted before their commit.",
		"cluster", "member", "outcome"),
	"cluster_last_outage_seconds": newGauge(
		"Duration of the most recent measured outage. An outage is the time in which clients cannot write during a "+
			"failover, switchover or interruption.",
		"cluster",
	),
	"qnetd_voting": newGauge("1 while the quorum device is voting normally for the corosync "+
		"cluster. 0 while it is not voting for some or all nodes.", "cluster"),
	"qnetd_vote_moving": newGauge("1 while the quorum device is moving its vote between partitions of a corosync "+
		"cluster. No partition has the vote during that time.", "cluster"),
	"host_fenced": newGauge(
		"1 if the host is fenced. Either it was confirmed off and has not been seen running since, or it was fenced "+
			"through the Ceph blocklist.", "host",
	),
	"approvals_pending": newGauge(
		"Number of requests, such as power-offs, that are waiting for approval by a second user.",
	),
	"config_changes_pending":    newGauge("Number of configuration changes that are waiting for approval."),
	"config_changes_unreviewed": newGauge("Number of emergency changes that no second user has reviewed yet."),
	"host_fenceable": newGauge("1 if at least one witness can fence the host. "+
		"0 if the fencing check failed on every witness that ran it. Absent while this is unknown.", "host"),
	"fence_device_ready": newGauge(
		"1 if the witness in the 'witness' label could use the host's fence device at the last "+
			"check.", "host", "device", "witness",
	),
	"fence_device_wrong": newGauge(
		"1 while the fence device is not trusted, because it reported a running host as off.",
		"host", "device",
	),
	"fence_device_tested": newGauge("1 if the witnesses have seen the fence device power off the right host. "+
		"0 if the device is untested, so it might be connected to the wrong machine.", "host", "device"),
	"host_fencing_duration_seconds": newGauge(
		"Typical time from the start of a power-off until the host is confirmed off.", "host",
	),
	"certificate_expiry_timestamp_seconds": newGauge(
		"Expiry time of the newest certificate of a witness or a client, as a Unix timestamp.", "kind", "name",
	),
	"drill_failed": newGauge(
		"1 if the last run of the drill did not pass. Returns to 0 when an operator accepts the "+
			"result.", "drill", "result",
	),
	"drill_last_success_timestamp_seconds": newGauge("Time at which the drill last passed, as a Unix timestamp. "+
		"0 if it has never passed.", "drill", "kind"),
	"drill_deadline_timestamp_seconds": newGauge("Deadline for the next scheduled run of the drill, as a Unix "+
		"timestamp. After this time, the run counts as missed. Not updated while there is no Raft leader.",
		"drill"),
	"power_actions_pending": newGauge(
		"Number of fencing actions, such as a power-off or power-on, that are waiting or in progress.",
	),
	"kv_revision":   newGauge("Current revision of the etcd key-value store."),
	"kv_size_bytes": newGauge("Size of the etcd key-value store, including its history."),
	"config_version": newGauge(
		"Version of the Quorate configuration, which is the Raft log index of its last change.",
	),
	"dns_last_change_index": newGauge("Raft log index of the last change to a DNS response."),
	"raft_clock_seconds": newGauge("Internal clock of the witness cluster. " +
		"It counts the total time during which there has been a Raft leader."),

	"cluster_failover_automatic": newGauge("1 if the running cluster would fail over automatically. "+
		"The scenario label names what fails: host, host-and-bmc or site. "+
		"If the value is 1, the outcome label is 'automatic', 'untested' (the fence device is untested) or "+
		"'assumed' (the old primary is only assumed to stop). If the value is 0, the "+
		"outcome label is 'manual' or 'unknown'.",
		"cluster", "scenario", "outcome"),
	"cluster_failover_estimated_seconds": newGauge("Estimated duration of an automatic failover, by failure "+
		"scenario. The 'evidence' label shows how Quorate would confirm that the old primary has stopped.",
		"cluster", "scenario", "evidence"),
	"cluster_failover_estimated_loss": newGauge("Estimated data loss of an automatic failover in bytes of WAL, by "+
		"failure scenario. With asynchronous replication, the real loss can be higher. Members of a cluster "+
		"configured with 'kind: lease' may report another unit, such as transactions.", "cluster",
		"scenario", "replication"),
	"cluster_residency_violations": newGauge("Number of members located where data residency rules do not allow them. "+
		"Absent if none of the cluster's services has a data residency requirement.", "cluster"),
	"cluster_evidence_lost": newGauge("1 if a settings change has disabled one of the cluster's protections against "+
		"split-brain. The 'evidence' label names that protection.", "cluster", "evidence"),
	"cluster_sync_at_one_site": newGauge("1 if all synchronous standbys are at the primary's site. Absent otherwise.",
		"cluster"),
}

// NewStateCollector returns a collector for the replicated state: witnesses, clusters, hosts,
// certificates, drills and requests. It calls view at each scrape.
func NewStateCollector(view func() witness.View) prometheus.Collector {
	var cache forecast.Cache
	return newTableCollector("quorate_", stateMetrics, func(put sink) { putState(put, view(), &cache) })
}

// putState exports all metrics in stateMetrics.
func putState(put sink, v witness.View, cache *forecast.Cache) {
	s := v.State
	putHealth(put, "witness_cluster_health", v.WitnessHealth())
	for _, name := range v.Voters {
		isHealthy, cause := v.Availability(name)
		put("witness_healthy", boolToFloat(isHealthy), name, cause)
	}
	for name, c := range corosync.Clusters(&s.Registry) {
		put("qnetd_voting", boolToFloat(corosync.CheckVoting(c) == nil), name)
		put("qnetd_vote_moving", boolToFloat(c.IsVoteMoving()), name)
	}
	putClusters(put, v, cache)
	putHosts(put, s)
	putCertificates(put, s)
	putDrills(put, s)
	waiting := 0
	for _, r := range s.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			waiting++
		}
	}
	put("approvals_pending", float64(waiting))
	put("config_changes_pending", float64(len(s.Changes.WithStatus(change.StatusPending))))
	put("config_changes_unreviewed", float64(len(s.Changes.WithStatus(change.StatusUnreviewed))))
	put("power_actions_pending", float64(len(s.PendingActions())))
	put("kv_revision", float64(s.KV.Revision()))
	put("kv_size_bytes", float64(s.KV.Size()))
	put("config_version", float64(s.ConfigVersion))
	put("dns_last_change_index", float64(s.DNSIndex))
	put("raft_clock_seconds", s.Now.Sub(0).Seconds())
}

// putHealth exports the rank of a health status, with the status and its cause as the last labels.
func putHealth(put sink, name string, h health.Health, labels ...string) {
	put(name, float64(h.Status.Rank()), append(labels, string(h.Status), h.Cause)...)
}

// putClusters exports the health, the primary, the last outage and the failover forecast of each
// cluster.
func putClusters(put sink, v witness.View, cache *forecast.Cache) {
	var forecasts []clusterForecast
	for name, c := range v.State.Clusters() {
		if c.Residency() != nil {
			put("cluster_residency_violations", float64(len(c.ResidencyViolations())), name)
		}
		h := v.Health(name)
		putHealth(put, "cluster_health", h, name)
		putFailoverReadiness(put, v, c, &h)
		if h.Scenarios.Host.IsAutomatic() {
			forecasts = append(forecasts, clusterForecast{cluster: c, health: h})
		}
		_, used := v.State.QuotaUsage(c)
		put("cluster_quota_used_ratio", used, name)
		putConflicts(put, c)
		put("cluster_epoch", float64(c.Epoch), name)
		put("cluster_fencing_pending", boolToFloat(c.PendingFence != nil), name)
		put("cluster_no_primary", boolToFloat(c.Primary == ""), name)
		if c.Primary != "" {
			put("cluster_primary", 1, name, c.Primary)
		}
		for _, transition := range slices.Backward(c.Transitions) {
			if outage, _, observed := transition.Outage(); observed {
				put("cluster_last_outage_seconds", outage.Seconds(), name)
				break
			}
		}
	}
	putForecasts(put, v, cache, forecasts)
}

// putHosts exports whether each host is fenced or can be fenced, and the state of its fence
// devices.
func putHosts(put sink, s *witness.State) {
	for i := range s.Config.Hosts {
		name := s.Config.Hosts[i].Name
		h := s.Host(name)
		put("host_fenced", boolToFloat(h.Fenced), name)
		for _, p := range h.FencePaths {
			put("fence_device_ready", boolToFloat(p.Ready), name, p.Device, p.Witness)
		}
		for device := range switchableDevices(s.Config, &s.Config.Hosts[i], h) {
			trust := s.DeviceTrust(name, device)
			put("fence_device_wrong", boolToFloat(trust.WrongReason != ""), name, device)
			// FollowsHost means that the device was seen to power this host off.
			put("fence_device_tested", boolToFloat(trust.FollowsHost), name, device)
		}
		canFence := len(s.ReadyWitnesses(name)) > 0
		if canFence || s.NoWitnessCanFence(name) {
			put("host_fenceable", boolToFloat(canFence), name)
		}
		if len(h.PowerOffDurations) > 0 {
			put("host_fencing_duration_seconds", h.MedianPowerOffTime().Seconds(), name)
		}
	}
}

// putCertificates exports the latest expiry among the certificates of each kind and name.
func putCertificates(put sink, s *witness.State) {
	type subject struct{ kind, name string }
	latest := map[subject]int64{}
	for _, c := range s.Certificates() {
		key := subject{c.Kind, c.Name}
		latest[key] = max(latest[key], c.NotAfter)
	}
	for key, expiry := range latest {
		put("certificate_expiry_timestamp_seconds", float64(expiry), key.kind, key.name)
	}
}

// switchableDevices returns the set of a host's fence devices, which may each appear in several
// fencing levels. It omits passive devices, such as an operator or a watchdog, and the devices of
// hypervisors, because those are never tested.
func switchableDevices(cfg host.Config, spec *host.Host, h *host.HostState) map[string]bool {
	devices := map[string]bool{}
	for _, step := range spec.Fence {
		if spec.LevelHypervisor(cfg, step.Level) == "" && !cfg.Device(step.Device).FencesStorage() {
			devices[step.Device] = true
		}
	}
	for _, p := range h.FencePaths {
		if p.Detail == host.PathPassive {
			delete(devices, p.Device)
		}
	}
	return devices
}

// putConflicts exports the write conflicts of the running members of a multi-primary pair.
func putConflicts(put sink, c *cluster.Cluster) {
	if !lease.IsMultiPrimary(c) {
		return
	}
	const name = "cluster_certification_conflicts_total"
	for _, m := range lease.StateOf(c).Replicas {
		if m.Session != 0 && m.Report.Ready {
			put(name, float64(m.Report.Conflicts.Failed), c.Name, m.Member, "failed")
			put(name, float64(m.Report.Conflicts.Aborted), c.Name, m.Member, "aborted")
		}
	}
}
