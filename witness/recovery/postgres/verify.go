package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// The rules of a verify.
const (
	ruleTimeline = "timeline.continues"
	ruleDiverged = "timeline.diverged"
	ruleRejoin   = "rejoin.verified"
)

func (j *job) verify(ctx context.Context) {
	wants := func(check string) bool { return slices.Contains(j.Step.Checks, check) }
	var outage synthetic.Outage
	if wants(recovery.CheckLoss) {
		outage = j.loss(ctx)
	}
	if !slices.ContainsFunc(j.Step.Checks, func(check string) bool { return check != recovery.CheckLoss }) {
		return
	}
	v := j.await(ctx, j.Remaining, func(v *survey) bool { return v.alive })
	if !v.alive {
		j.say(rulePrimary, health.No, "cannot verify the data, because the primary is not responding. Run `witnessctl status` to check the cluster. Cause: %v", cmp.Or(v.trouble, errNoPrimary))
		return
	}
	if wants(recovery.CheckTimeline) {
		j.timeline(v, outage.LastBefore)
	}
	if wants(recovery.CheckRows) || wants(recovery.CheckChecksums) {
		j.compare(ctx, v, wants(recovery.CheckChecksums))
	}
	if wants(recovery.CheckRejoin) {
		j.rejoin(ctx, v)
	}
}

func (j *job) loss(ctx context.Context) synthetic.Outage {
	o, err := j.client.Measure(ctx, j.move)
	if err != nil {
		j.say(synthetic.RuleClient, health.No, "%v", err)
		return o
	}
	j.measured, j.objectives, j.said = &o.Measurement, o.CheckObjectives(j.move.Target.Objectives), append(j.said, o.Describe())
	j.findings = append(j.findings, o.Violations(j.move)...)
	return o
}

// timeline proves that the primary goes on from the one before, and lists what only that one has. The host of that one is still
// off after a failover: later pg_rewind throws it away before anybody can log in. last is the last write that it confirmed, if known.
func (j *job) timeline(v *survey, last synthetic.Attempt) {
	now, old := v.primary, j.primary(j.move.PreviousEpoch)
	if v.epoch == j.move.PreviousEpoch {
		j.find(ruleTimeline, health.Yes, "the primary of %s has not changed, and %s is on timeline %d", j.client.Cluster, now.Member, now.Timeline)
		return
	} else if old == nil {
		j.say(ruleTimeline, health.Wait, "timeline %d was not verified against the previous primary's timeline. "+
			"Witness %s never reached the previous primary", now.Timeline, j.client.Node.Name())
		return
	}
	at, ok := continues(now, old)
	if !ok {
		j.say(ruleTimeline, health.No, "the new primary %s lacks all writes that %s made on timeline %d. "+
			"The new primary's timeline %d does not continue timeline %[3]d. Stop the clients, and preserve the data of %[2]s",
			now.Member, old.Member, old.Timeline, now.Timeline)
		return
	}
	j.say(ruleTimeline, health.Yes, "timeline %d continues timeline %d at %s", now.Timeline, old.Timeline, lsn(at))
	had := max(old.Position, textutil.Either(last.Timeline == old.Timeline, last.Position, 0))
	list := fmt.Sprintf("Patroni will discard those changes when it rewinds the old primary. "+
		"Before you start Patroni there, copy the data directory, or list the changes with "+
		"`pg_waldump --path DATA/pg_wal --timeline %d --start %s`", old.Timeline, lsn(at))
	switch {
	case had > at:
		j.say(ruleDiverged, health.Wait, "only %s has the WAL from %s to at least %s (%d bytes), so the new primary lacks these changes. %s", old.Member, lsn(at), lsn(had), had-at, list)
	case j.move.Step == nil || j.move.Step.Kind == recovery.StepFailover:
		j.find(ruleDiverged, health.Wait, "%s may have accepted more writes after it was last seen. %s", old.Member, list)
	}
}
