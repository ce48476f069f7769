package postgres

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// These are the IDs of the rules that the step "check" reports on. docs/guides/measuring.md lists
// the most important ones.
const (
	rulePrimary   = "primary.answers"
	ruleEligible  = "standby.eligible"
	ruleReceiving = "standby.receiving"
	ruleDelayed   = "standby.delayed"
	ruleReadOnly  = "standby.read-only"
	ruleArchive   = "standby.archive"
	ruleSlots     = "standby.slots"
	ruleExpected  = "loss.expected"
)

const (
	// archiveRequestsPerPromotion is how often a promotion runs restore_command for files that do
	// not exist. PostgreSQL 15 does so four or five times.
	archiveRequestsPerPromotion = 5
	// slowArchiveThreshold is the least time that one request to an unreachable archive takes.
	slowArchiveThreshold = 2 * time.Second
)

// runCheck runs the step "check" before a switchover or failover. It records findings on whether
// the target can be promoted, how much data its promotion would lose, and what would delay it. A
// finding with the verdict health.No fails the step, and health.Wait is a warning.
//
// The findings come from surveys, each of which queries all members once. A survey has the last
// known status of the primary even if the primary no longer responds.
func (j *job) runCheck(ctx context.Context) {
	planned := j.Mode != recovery.ModeFailover
	// failVerdict is the verdict for problems that only cost time. They block a planned switchover.
	// In a failover they are warnings, because waiting without a primary costs more.
	failVerdict := health.Wait
	if planned {
		failVerdict = health.No
		// Wait until the test client writes at its fast interval, so that it can measure the
		// switchover.
		j.findings = append(j.findings, j.client.WaitReady(ctx, j.StepInput))
	}
	members := j.surveyUntil(ctx, 3*j.client.Timeout, func(latest *survey) bool {
		if planned && !latest.primaryAlive {
			return false
		}
		target := latest.otherMember(j.Target.Member)
		return target == nil || target.Err == nil
	})
	switch {
	// This witness has never seen the primary of the current epoch respond.
	case members.primary == nil:
		verdict := health.Wait
		if planned || j.change.Target.RPO != nil {
			verdict = health.No
		}
		j.addSummaryFinding(rulePrimary, verdict,
			"cannot estimate the data loss, because witness %s could not query the primary. Run `witnessctl cluster "+
				"show %s` to see the WAL positions that the members reported. Query error: %v",
			j.client.Node.Name(), j.client.Cluster, cmp.Or(members.primaryErr, errNoPrimary))
		return
	case !members.primaryAlive:
		j.addFinding(rulePrimary, failVerdict, "%s is not responding as primary. It was last seen %[3]s ago, and may "+
			"have committed writes since then. Error: %[2]v", members.primary.Member,
			cmp.Or(members.primaryErr, errNoPrimary), synthetic.FormatSeconds(members.at-members.primary.At))
	}

	targetName := j.Target.Member
	if targetName == "" {
		targetName = members.bestCandidate()
	}
	target := members.otherMember(targetName)
	if target == nil {
		j.summary = append(j.summary, "no replica was checked, because there is none to promote. "+
			"Either the target is already the primary, "+
			"or the cluster has no other member")
		return
	}
	lag := members.standbyLag(target)
	if lag.IneligibleReason == "" && target.Err != nil {
		lag.IneligibleReason = textutil.TruncateDetail("its PostgreSQL server is not responding. Error: " +
			target.Err.Error())
	}
	j.targetLag = &lag // Through this pointer, the outcome also gets the update below.
	if lag.IneligibleReason != "" {
		j.addSummaryFinding(ruleEligible, health.No,
			"cannot promote %s, because %s. Make %[1]s a healthy replica, or choose another member to promote",
			target.Member, lag.IneligibleReason)
		return
	}
	j.addFinding(ruleEligible, health.Yes, "%s has not diverged: it has the same timeline history as %s",
		target.Member, members.primary.Member)

	if members.primaryAlive {
		later := j.checkReceivingWAL(ctx, members, target, failVerdict)
		if laterTarget := later.otherMember(target.Member); laterTarget != nil && later.primary != nil {
			if laterLag := later.standbyLag(laterTarget); laterLag.IneligibleReason == "" {
				lag = laterLag
			}
		}
	}
	j.checkExpectedLoss(lag, planned)
	j.checkStandbySettings(ctx, members.primary, target, failVerdict)
	if members.primaryAlive {
		// The step "verify" compares the tables with these statistics after the promotion.
		j.tableStats = j.readAllTableStats(ctx, members.primary.Member, failVerdict)
	}
}

// checkStandbySettings records a finding with failVerdict for each condition of the standby that
// would delay or impair its promotion: paused or delayed WAL replay, read-only transactions,
// unsynchronized logical replication slots, and a slow WAL archive.
func (j *job) checkStandbySettings(ctx context.Context, primary, standby *server, failVerdict string) {
	if standby.Paused || standby.Delay > 0 {
		cause := "has paused WAL replay"
		if !standby.Paused {
			delay := time.Duration(standby.Delay) * time.Millisecond
			cause = "delays WAL replay by " + textutil.FormatAge(delay) + " (recovery_min_apply_delay)"
		}
		unreplayed := standby.Position - min(standby.Replayed, standby.Position)
		j.addFinding(ruleDelayed, failVerdict,
			"%s %s. A promotion would first replay the remaining %d bytes of WAL. That includes any mistake that you "+
				"wanted to keep out, such as a dropped table. To recover to an earlier time instead, start the "+
				"replica with `recovery_target_time` and `recovery_target_action = promote`",
			standby.Member, cause, unreplayed)
	}
	if standby.ReadOnly {
		j.addFinding(ruleReadOnly, failVerdict,
			"%s would reject writes after its promotion, because default_transaction_read_only "+
				"is on. Turn it off on that member", standby.Member)
	}
	if risks := slotsAtRisk(primary, standby); len(risks) > 0 {
		j.addFinding(ruleSlots, failVerdict, "logical replication failover slots are not ready on %s. Details: %s",
			standby.Member, textutil.JoinFirst(risks, 5))
	}
	// The standby has a restore_command, which fetches WAL from the archive.
	if standby.Restores {
		j.checkArchiveDelay(ctx, standby.Member, failVerdict)
	}
}

var errNoPrimary = errors.New("the cluster has no primary that accepts writes")

// surveyUntil queries all members repeatedly until isDone returns true, the timeout passes or ctx
// ends. It returns the last survey.
func (j *job) surveyUntil(ctx context.Context, timeout time.Duration, isDone func(*survey) bool) *survey {
	v := j.sessions.surveyMembers(ctx)
	for until := j.client.Now() + timeout; !isDone(v) && j.client.Now() < until && synthetic.SleepFastInterval(ctx); {
		// A survey that ctx interrupted would show all members as failed, so it is discarded.
		if next := j.sessions.surveyMembers(ctx); ctx.Err() == nil {
			v = next
		}
	}
	return v
}

// checkReceivingWAL records whether a standby is receiving WAL, and returns the last survey. It
// waits for the standby's position to advance, because pg_stat_replication still shows "streaming"
// for a minute after a standby has frozen. If the test client cannot write, there may be no new
// WAL, so it is enough that the standby is connected and has caught up.
func (j *job) checkReceivingWAL(ctx context.Context, earlier *survey, standby *server, failVerdict string) *survey {
	primaryPosition := earlier.primary.Position
	hasAdvanced := func(latest *survey) bool {
		now := latest.otherMember(standby.Member)
		return now != nil && now.Err == nil && now.Position > standby.Position
	}
	timeout := j.client.Timeout / 2 // A mere warning must not prolong an outage by much.
	if failVerdict == health.No {
		timeout = 3 * j.client.Timeout
	}
	later := j.surveyUntil(ctx, timeout, hasAdvanced)
	connection := earlier.primary.senderFor(standby.Member)
	isCaughtUp := standby.Position >= primaryPosition && connection != nil
	switch {
	case hasAdvanced(later), isCaughtUp && !j.isClientWriting():
		j.addFinding(ruleReceiving, health.Yes, "%s is receiving WAL", standby.Member)
	case connection == nil:
		j.addFinding(ruleReceiving, failVerdict, "%s is not connected to %s, and its WAL position is stuck at %s. "+
			"Check its log and the network between the two members",
			standby.Member, earlier.primary.Member, formatLSN(standby.Position))
	default:
		position := formatLSN(standby.Position)
		j.addFinding(ruleReceiving, failVerdict, "%s has been stuck at WAL position %s for %s. "+
			"The primary %s still reports the replica as %s, but the replica may be frozen or disconnected",
			standby.Member, position, textutil.FormatAge(timeout), earlier.primary.Member, connection.State)
	}
	return later
}

// isClientWriting reports whether the last test write succeeded, which means that there is new WAL
// for the standbys to receive.
func (j *job) isClientWriting() bool {
	_, lastErr := j.client.Attempts()
	return lastErr == nil
}

// checkExpectedLoss compares the data that a promotion would lose now with the cluster's RPO (the
// maximum acceptable loss), and records the finding. The check fails if the loss could exceed the
// RPO, which includes a lag whose duration is unknown.
func (j *job) checkExpectedLoss(lag recovery.StandbyLag, planned bool) {
	rpo := j.change.Target.RPO
	lagText := lag.Member + " is " + textutil.FormatCount(lag.LagBytes, "byte") + " behind"
	if lag.Measured {
		lagText += " (at most " + synthetic.FormatSeconds(lag.Lag) + " of writes)"
	}
	var riskText string
	switch {
	case lag.Sync:
		riskText = "It is synchronous, so no acknowledged commit would be lost"
	case planned:
		riskText = "It is asynchronous. The switchover loses no data unless the primary fails before it completes"
	default:
		riskText = "It may be asynchronous, so a promotion would lose any writes that it has not received"
	}
	summary := lagText + ". " + riskText
	switch {
	case rpo == nil || lag.Sync:
		j.addSummaryFinding(ruleExpected, health.Yes, "%s", summary)
	case *rpo == 0 && planned: // The switchover itself loses nothing.
		j.addSummaryFinding(ruleExpected, health.Wait, "%s. To meet the RPO of 0s in a failover too, "+
			"turn on synchronous replication",
			summary)
	case *rpo == 0, lag.Lag > *rpo, !lag.Measured && lag.LagBytes > 0:
		j.addSummaryFinding(ruleExpected, health.No, "%s. That loss could exceed the RPO of %s. Wait for the replica "+
			"to catch up, choose another member, or accept the loss with `--override %s`", summary, *rpo, ruleExpected)
	default:
		j.addSummaryFinding(ruleExpected, health.Yes, "%s", summary)
	}
}

// checkArchiveDelay makes a standby request a nonexistent file from its WAL archive, as its
// promotion will do several times. It records failVerdict if the archive responds so slowly that
// the promotion would be delayed.
func (j *job) checkArchiveDelay(ctx context.Context, member, failVerdict string) {
	queryCtx, cancel := context.WithTimeout(ctx, slowArchiveThreshold+2*j.client.Timeout)
	defer cancel()
	began := j.client.Now()
	text, err := j.sessions.queryValue(queryCtx, member, "SELECT quorate.archive_wait()")
	took := time.Duration(parseNumber(text)) * time.Millisecond
	if err != nil && queryCtx.Err() == nil {
		j.addFinding(ruleArchive, health.Wait, "cannot test the restore_command of %s: %v", member, err)
		return
	}
	qualifier := ""
	if err != nil {
		// The query has timed out, so the elapsed time is a lower bound.
		took = j.client.Now() - began
		qualifier = "over "
	}
	if took < slowArchiveThreshold {
		j.addFinding(ruleArchive, health.Yes, "the WAL archive of %s responded in %s",
			member, synthetic.FormatSeconds(took))
		return
	}
	j.addFinding(ruleArchive, failVerdict,
		"the restore_command of %s takes %s%s per call. "+
			"PostgreSQL runs this command about %d times during a promotion, "+
			"which would delay the promotion by about %s. The WAL archive may be unreachable. "+
			"Fix the archive, or remove restore_command",
		member, qualifier, synthetic.FormatSeconds(took), archiveRequestsPerPromotion,
		textutil.FormatAge(archiveRequestsPerPromotion*took))
}
