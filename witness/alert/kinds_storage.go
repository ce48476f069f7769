package alert

import "time"

// These are the IDs of the kinds for GlusterFS and Ceph checks.
const (
	StretchDown       = "stretch-storage-down"
	StretchSuspect    = "stretch-storage-suspect"
	StretchSplitBrain = "stretch-storage-split-brain"
	StretchDegraded   = "stretch-storage-degraded"
	StretchUnknown    = "stretch-storage-unknown"
)

const (
	stretchTopic     = "stretch-storage"
	stretchFirstStep = "Run `witnessctl check list` to see what each storage host reports.\n"
)

var stretchKinds = []Kind{
	{
		ID:          StretchDown,
		Topic:       stretchTopic,
		Severity:    Critical,
		Weight:      WeightOutage,
		NotifyAfter: 15 * time.Second,
		Title:       "a GlusterFS volume or Ceph cluster is down",
		IfIgnored:   "the services on this storage stay down, because Quorate does not fail the storage over",
		Impact:      "Clients cannot read or write some or all of the data.",
		LikelyCauses: "The storage is stopped, is full or has lost its quorum. " +
			"Alternatively, the only up-to-date copy of some data is unavailable.",
		Clears: "when the storage serves all data again",
		Steps: stretchFirstStep + "Start the missing bricks, monitors or OSDs, or repair the network between them.\n" +
			"Do not lower the storage's quorum requirement while its hosts at the other site might be running, " +
			"because that risks split-brain.",
	},
	{
		ID:          StretchSuspect,
		Topic:       stretchTopic,
		Severity:    Critical,
		NotifyAfter: 30 * time.Second,
		Title:       "a GlusterFS volume or Ceph cluster may have lost its quorum",
		IfIgnored:   "the services on this storage probably stay down",
		Impact: "The storage is probably down. Some storage hosts report that they have lost the storage quorum, and " +
			"others do not report at all. The hosts that do not report may still have a quorum among themselves.",
		LikelyCauses: "Most of the storage hosts have failed, or are cut off from the witnesses.",
		Clears:       "when a storage host reports a quorum",
		Steps: stretchFirstStep +
			"Check the power, the network and witness-agent on the hosts that are not reporting.",
	},
	{
		ID:           StretchSplitBrain,
		Topic:        stretchTopic,
		Severity:     Critical,
		Weight:       WeightOutage,
		Title:        "a GlusterFS volume has files in split-brain",
		IfIgnored:    "the affected files stay unavailable",
		Impact:       "Clients get errors for the affected files, because the copies contradict each other.",
		LikelyCauses: "The bricks accepted different writes while the volume had no arbiter or no client quorum.",
		Clears:       "when GlusterFS reports no more files in split-brain",
		Steps: "Run `gluster volume heal VOLUME info split-brain`, and save both copies of each listed file.\n" +
			"Choose a copy with `gluster volume heal VOLUME split-brain source-brick BRICK FILE`.\n" +
			"Run `witness-agent storage-preflight gluster VOLUME`, and correct the settings that it names.",
	},
	{
		ID:          StretchDegraded,
		Topic:       stretchTopic,
		Severity:    Warning,
		NotifyAfter: 30 * time.Second,
		Escalates:   true,
		Title:       "a GlusterFS volume or Ceph cluster is degraded",
		IfIgnored:   "the next failure may stop the storage or lose data",
		Impact: "The storage works with reduced redundancy. Planned switchovers are blocked if you have configured a " +
			"rule that requires this storage to be healthy (`storage-healthy`).",
		LikelyCauses: "A brick, monitor or OSD is unreachable, or is catching up after an outage.",
		Clears:       "when all bricks, monitors and OSDs are up, and all copies of the data are current",
		Steps: stretchFirstStep + "Start the bricks, monitors or OSDs that are down.\n" +
			"Follow the recovery with `gluster volume heal VOLUME info summary` or `ceph status`.",
	},
	{
		ID:          StretchUnknown,
		Topic:       stretchTopic,
		Severity:    Warning,
		NotifyAfter: time.Minute,
		Escalates:   true,
		Title:       "the state of a GlusterFS volume or Ceph cluster is unknown",
		IfIgnored:   "an outage of the storage would go unnoticed",
		Impact: "The storage may be down. Planned switchovers are blocked if you have configured a rule that " +
			"requires this storage to be healthy (`storage-healthy`).",
		LikelyCauses: "The storage hosts or their agents are down, or the `gluster` or `ceph` command fails or hangs.",
		Clears:       "when an agent reports the state of the storage",
		Steps:        stretchFirstStep + "Run `journalctl -u witness-agent` on the storage hosts.",
	},
}
