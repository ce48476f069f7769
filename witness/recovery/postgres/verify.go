package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// These are the IDs of the rules that the step "verify" reports on.
const (
	ruleTimeline = "timeline.continues"
	ruleDiverged = "timeline.diverged"
	ruleRejoin   = "rejoin.verified"
)

// runVerify runs the step "verify" after a switchover or failover. It performs the checks that the
// step lists: data loss, timeline, tables, and the rejoin of the other members. All but the first
// need a primary that responds.
func (j *job) runVerify(ctx context.Context) {
	wants := func(check string) bool { return slices.Contains(j.Step.Checks, check) }
	var outage synthetic.Outage
	if wants(recovery.CheckLoss) {
		outage = j.measureLoss(ctx)
	}
	if !slices.ContainsFunc(j.Step.Checks, func(check string) bool { return check != recovery.CheckLoss }) {
		return
	}
	v := j.surveyUntil(ctx, j.Remaining, func(v *survey) bool { return v.primaryAlive })
	if !v.primaryAlive {
		j.addSummaryFinding(rulePrimary, health.No, "cannot verify the data, because the primary is not responding. "+
			"Run `witnessctl status` to check the cluster. Cause: %v", cmp.Or(v.primaryErr, errNoPrimary))
		return
	}
	if wants(recovery.CheckTimeline) {
		j.verifyTimeline(v, outage.LastBefore)
	}
	if wants(recovery.CheckRows) || wants(recovery.CheckChecksums) {
		j.verifyTables(ctx, v, wants(recovery.CheckChecksums))
	}
	if wants(recovery.CheckRejoin) {
		j.verifyRejoin(ctx, v)
	}
}

// measureLoss obtains the recovery time and the data loss from the test client's writes, compares
// them with the RTO and RPO, and records the results. A failed measurement is recorded as a
// negative finding.
func (j *job) measureLoss(ctx context.Context) synthetic.Outage {
	outage, err := j.client.Measure(ctx, j.change)
	if err != nil {
		j.addSummaryFinding(synthetic.RuleClient, health.No, "%v", err)
		return outage
	}
	j.measurement = &outage.Measurement
	j.objectives = outage.CheckObjectives(j.change.Target.Objectives)
	j.summary = append(j.summary, outage.Describe())
	j.findings = append(j.findings, outage.Violations(j.change)...)
	return outage
}

// verifyTimeline checks that the new primary's timeline continues that of the previous primary, and
// reports the WAL that only the previous primary has. It uses that primary's last known status,
// because its host is still off after a failover, and pg_rewind later discards this WAL before
// anyone can log in. lastConfirmed is the last test write that the previous primary confirmed, if
// known.
func (j *job) verifyTimeline(v *survey, lastConfirmed synthetic.Attempt) {
	current, old := v.primary, j.lastSeenPrimary(j.change.PreviousEpoch)
	if v.epoch == j.change.PreviousEpoch {
		j.addFinding(ruleTimeline, health.Yes, "the primary of %s has not changed, and %s is on timeline %d",
			j.client.Cluster, current.Member, current.Timeline)
		return
	}
	if old == nil {
		j.addSummaryFinding(ruleTimeline, health.Wait,
			"cannot verify that timeline %d continues the previous primary's timeline. Witness %s has no record of "+
				"the previous timeline", current.Timeline, j.client.Node.Name())
		return
	}
	forkPosition, ok := findPromotionPoint(current, old)
	if !ok {
		j.addSummaryFinding(ruleTimeline, health.No,
			"the new primary %s is missing data from the old primary %s. The old primary's timeline %d is not in the "+
				"history of the new timeline %d. Stop the clients, so that they do not work with incomplete data. "+
				"Back up the data directory of %[2]s, which may have the only copy of the missing data",
			current.Member, old.Member, old.Timeline, current.Timeline)
		return
	}
	j.addSummaryFinding(ruleTimeline, health.Yes, "timeline %d continues timeline %d at WAL position %s",
		current.Timeline, old.Timeline, formatLSN(forkPosition))
	oldPosition := old.Position // The previous primary had written at least up to here.
	if lastConfirmed.Timeline == old.Timeline {
		oldPosition = max(oldPosition, lastConfirmed.Position)
	}
	advice := fmt.Sprintf("Patroni will discard those changes when it rewinds the old primary. Copy the old "+
		"primary's data directory before you start Patroni there. You can also list the changes with `pg_waldump "+
		"--path DATA/pg_wal --timeline %d --start %s`", old.Timeline, formatLSN(forkPosition))
	switch {
	case oldPosition > forkPosition:
		j.addSummaryFinding(ruleDiverged, health.Wait,
			"the new primary lacks some changes. Only %s has the WAL from %s to at least %s (%d bytes). %s",
			old.Member, formatLSN(forkPosition), formatLSN(oldPosition), oldPosition-forkPosition, advice)
		// Unlike a switchover, a failover does not stop the old primary cleanly. The step is nil if
		// the witnesses failed over automatically.
	case j.change.Step == nil || j.change.Step.Kind == recovery.StepFailover:
		j.addFinding(ruleDiverged, health.Wait, "the old primary %s may have committed more changes after it was "+
			"last seen. The new primary may lack them. %s",
			old.Member, advice)
	}
}
