package risk

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service"
)

// newClusterFinding returns a finding whose root cause is the cluster, and that affects all its
// services.
func newClusterFinding(kind string, c *usedCluster) finding {
	return finding{kind: kind, component: c.component, cluster: c.Name, services: c.services}
}

// backupAgeLimit returns how old a service allows the newest backup of one of its clusters to be,
// or 0 if there is no limit.
//
// A tier with max_backup_age relies on replication for its RPO, so the RPO then applies only to a
// cluster without a replica. No backup can meet an RPO of 0.
func (a *analyzer) backupAgeLimit(c *usedCluster, o service.Objectives) time.Duration {
	maxAge := cmp.Or(o.MaxBackupAge, time.Duration(a.config.ClusterTier(c.Spec).MaxBackupAge))
	reliesOnBackups := maxAge == 0 || len(c.Spec.Members) == 1
	if o.RPO == nil || *o.RPO == 0 || !reliesOnBackups {
		return maxAge
	}
	return min(*o.RPO, cmp.Or(maxAge, *o.RPO))
}

// assessBackups checks the age of the newest backup, the retention and the restore test.
func (a *analyzer) assessBackups(c *usedCluster) {
	backups := a.backups[c.Name]
	command := "witnessctl cluster backups " + c.Name
	if backups.NewestAt.IsZero() {
		a.markUndecided(c.component, KindOldBackup, KindUntestedBackup, KindShortRetention)
		a.addUnknown(finding{
			kind:     KindOldBackup,
			subject:  "not-reported",
			text:     "It is unknown whether {clusters} can be restored, because no agent has reported a backup.",
			remedy:   "Set up witness-agent to report backups, as described in docs/guides/agent-tasks.md.",
			cluster:  c.Name,
			services: c.services,
		})
		return
	}
	age := a.StartedAt.Sub(backups.NewestAt)
	old := newClusterFinding(KindOldBackup, c)
	old.services = a.filterServices(c.dataOwners, func(o service.Objectives) bool {
		limit := a.backupAgeLimit(c, o)
		return limit > 0 && age > limit
	})
	old.text = "The newest backup of cluster {clusters} is " + textutil.FormatDays(age) +
		" old, which is too old for service {services}."
	old.remedy = "Back up more often. Alternatively, if you rely on replication rather than backups to meet the RPO, " +
		"set a longer `max_backup_age` in the service's tier."
	old.command = command
	a.addRisk(old)

	if backups.RestoreTestedAt.IsZero() {
		untested := newClusterFinding(KindUntestedBackup, c)
		untested.text = "No backup of {clusters} has been tested, so a restore for {services} may fail."
		untested.remedy = "Run a restore drill for the cluster, as described in docs/guides/drills.md."
		untested.command = command
		a.addRisk(untested)
	}

	retention := newClusterFinding(KindShortRetention, c)
	retention.detail = c.Name + ": " + backups.RetentionReason
	switch backups.Retention {
	case api.RetentionMet, api.RetentionNotRequired:
	case api.RetentionUnknown:
		a.markUndecided(c.component, KindShortRetention)
		retention.subject = "not-reported"
		retention.text = "It is unknown how far back {clusters} can be restored."
		retention.remedy = "Check that the agent on the backup host is running."
		a.addUnknown(retention)
	default:
		retention.text = "The backups of {clusters} cover a shorter period than is required for {services}."
		retention.remedy = "Keep the backups for at least " + formatObjective(backups.RequiredRetention.Std()) + "."
		retention.command = command
		a.addRisk(retention)
	}
}

// assessLogicalSlots reports the logical replication slots that a failover would lose. A cluster
// that is not known to run PostgreSQL is assessed only if an agent reports its slots.
func (a *analyzer) assessLogicalSlots(c *usedCluster) {
	if len(c.Spec.Members) == 1 { // There is no failover.
		return
	}
	slots := api.LogicalSlots{Unknown: "no agent has reported the replication slots"}
	if a.sources.LogicalSlots != nil {
		slots = a.sources.LogicalSlots(a.view.State, c.Cluster)
	}
	f := newClusterFinding(KindLogicalSlot, c)
	var lost []string
	doubt := slots.Unknown
	for _, slot := range slots.Slots {
		switch {
		case slot.Survives == api.SlotUnknown:
			doubt = slot.Reason
		case slot.Survives == api.SlotIsLost:
			lost = append(lost, slot.Name)
			f.detail = cmp.Or(f.detail, slot.Reason)
			f.remedy = cmp.Or(f.remedy, slot.Remedy+".")
		}
	}
	switch {
	case len(lost) > 0:
		f.text = fmt.Sprintf("A failover of {clusters} would lose logical slot %s and stop CDC for {services}.",
			joinNames(lost))
		f.command = "witnessctl cluster slots " + c.Name
		a.addRisk(f)
	case doubt != "":
		a.markUndecided(c.component, KindLogicalSlot)
		f.subject = "not-reported"
		f.text = "It is unknown whether a failover of {clusters} would lose a logical replication slot."
		f.detail = c.Name + ": " + doubt
		f.remedy = "Set up an agent on each member to report its replication slots. See docs/guides/drift.md."
		if c.Traits().PatroniAPI || slots.Unknown == "" {
			a.addUnknown(f)
		}
	}
}

// assessDrift reports unexpected differences between the members of a cluster.
func (a *analyzer) assessDrift(c *usedCluster) {
	if len(c.Spec.Members) == 1 {
		return
	}
	var drift api.ClusterDrift
	if c.Spec.Drift.Enabled && a.sources.Drift != nil {
		drift = a.sources.Drift(c.Name)
	}
	f := newClusterFinding(KindDrift, c)
	switch drift.Status {
	case api.DriftNone:
	case api.DriftFound:
		var items []string
		for _, d := range drift.Differences {
			items = append(items, d.Item)
		}
		f.text = "The members of {clusters} are configured differently, so a failover may break {services}."
		f.detail = textutil.TruncateDetail("the members differ in " + joinNames(items))
		f.remedy = "Give all members the same configuration. If the differences are intended, mark them as expected."
		f.command = "witnessctl cluster drift " + c.Name
		a.addRisk(f)
	default:
		a.markUndecided(c.component, KindDrift)
		f.subject = "not-compared"
		f.text = "It is unknown whether the members of {clusters} have the same configuration."
		f.remedy = "Turn on drift detection and run an agent on each member, as described in docs/guides/drift.md."
		a.addUnknown(f)
	}
}

// assessResidency reports members that run where data residency does not allow them.
func (a *analyzer) assessResidency(c *usedCluster) {
	for _, violation := range c.ResidencyViolations() {
		f := newClusterFinding(KindResidency, c)
		f.text = "A member of {clusters} violates the data residency rules that apply to {services}."
		f.detail = violation.Text
		f.remedy = "Run members only in allowed jurisdictions. List every member in the configuration, so that its " +
			"location is known."
		f.command = violation.Remedy.Command
		a.addRisk(f)
	}
}
