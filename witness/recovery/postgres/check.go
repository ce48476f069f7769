package postgres

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// The rules of a check; docs/guides/measuring.md lists the most important ones.
const (
	rulePrimary   = "primary.answers"
	ruleFit       = "standby.eligible"
	ruleReceiving = "standby.receiving"
	ruleDelayed   = "standby.delayed"
	ruleReadOnly  = "standby.read-only"
	ruleArchive   = "standby.archive"
	ruleSlots     = "standby.slots"
	ruleExpected  = "loss.expected"
)

const (
	archiveAsks = 5               // so often a promotion runs restore_command in vain (PostgreSQL 15: four or five times)
	archiveSlow = 2 * time.Second // one answer of an archive that is out of reach takes at least so long
)

// check says what a move to the target would lose, and what would make it slow.
func (j *job) check(ctx context.Context) {
	planned := j.Mode != recovery.ModeFailover
	no := textutil.Either(planned, health.No, health.Wait) // of what only costs time: with a primary that is lost, waiting costs more
	if planned {
		j.findings = append(j.findings, j.client.WaitReady(ctx, j.StepInput))
	}
	v := j.await(ctx, 3*j.client.Timeout, func(v *survey) bool {
		s := v.member(j.Target.Member)
		return (v.alive || !planned) && (s == nil || s.Err == nil)
	})
	switch {
	case v.primary == nil:
		j.say(rulePrimary, textutil.Either(planned || j.move.Target.RPO != nil, health.No, health.Wait), "cannot estimate the data loss, because witness %s has not reached the current primary. "+
			"Run `witnessctl cluster show %s` to see the WAL positions that the members reported. Cause: %v",
			j.client.Node.Name(), j.client.Cluster, cmp.Or(v.trouble, errNoPrimary))
		return
	case !v.alive:
		j.find(rulePrimary, no, "%s is not responding as primary. It was last seen %[3]s ago, and any later writes are unknown. Cause: %[2]v", v.primary.Member, cmp.Or(v.trouble, errNoPrimary), synthetic.FormatSeconds(v.at-v.primary.At))
	}
	s := v.member(cmp.Or(j.Target.Member, v.best()))
	if s == nil {
		j.said = append(j.said, "there is no replica to promote")
		return
	}
	b := v.standby(s)
	if b.IneligibleReason == "" && s.Err != nil {
		b.IneligibleReason = textutil.TruncateDetail("its PostgreSQL server is not responding: " + s.Err.Error())
	}
	if j.expected = &b; b.IneligibleReason != "" {
		j.say(ruleFit, health.No, "cannot promote %s, because %s. Fix this member, or choose another member", s.Member, b.IneligibleReason)
		return
	}
	j.find(ruleFit, health.Yes, "%s has the same timeline history as %s", s.Member, v.primary.Member)
	if v.alive {
		later := j.receiving(ctx, v, s, no)
		if now := later.member(s.Member); now != nil && later.primary != nil && later.standby(now).IneligibleReason == "" {
			b = later.standby(now)
		}
	}
	j.expect(b, planned)
	if s.Paused || s.Delay > 0 {
		j.find(ruleDelayed, no, "%s %s. A promotion would first replay the remaining %d bytes of WAL, including any unwanted changes. "+
			"To stop at an earlier point, start the replica with `recovery_target_time` and `recovery_target_action = promote`", s.Member,
			textutil.Either(s.Paused, "has paused WAL replay", "delays WAL replay by "+textutil.FormatAge(time.Duration(s.Delay)*time.Millisecond)+" (recovery_min_apply_delay)"), s.Position-min(s.Replayed, s.Position))
	}
	if s.ReadOnly {
		j.find(ruleReadOnly, no, "%s would reject writes after its promotion, because default_transaction_read_only "+
			"is on. Turn it off on that member", s.Member)
	}
	if risks := slotsAtRisk(v.primary, s); len(risks) > 0 {
		j.find(ruleSlots, no, "logical replication failover slots are not ready on %s: %s", s.Member, textutil.JoinFirst(risks, 5))
	}
	if s.Restores {
		j.archive(ctx, s.Member, no)
	}
	if v.alive {
		j.digests = j.digestAll(ctx, v.primary.Member, no)
	}
}

var errNoPrimary = errors.New("the cluster has no primary that accepts writes")

// await surveys until that is as wanted, or a time has passed.
func (j *job) await(ctx context.Context, within time.Duration, good func(*survey) bool) *survey {
	v := j.sessions.survey(ctx)
	for until := j.client.Now() + within; !good(v) && j.client.Now() < until && synthetic.SleepFastInterval(ctx); {
		if next := j.sessions.survey(ctx); ctx.Err() == nil { // one that was cut short blames everybody
			v = next
		}
	}
	return v
}

// receiving wants to see a standby get on. Its row at the primary says "streaming" for a minute after it has frozen. It returns the last survey.
func (j *job) receiving(ctx context.Context, v *survey, s *server, no string) *survey {
	want := v.primary.Position
	moved := func(v *survey) bool {
		now := v.member(s.Member)
		return now != nil && now.Err == nil && now.Position > s.Position
	}
	within := textutil.Either(no == health.No, 3*j.client.Timeout, j.client.Timeout/2) // a warning is not worth much of an outage
	later := j.await(ctx, within, moved)
	switch {
	case moved(later), s.Position >= want && v.primary.sender(s.Member) != nil && !j.writes():
		j.find(ruleReceiving, health.Yes, "%s is receiving WAL", s.Member)
	case v.primary.sender(s.Member) == nil:
		j.find(ruleReceiving, no, "%s is not connected to %s, and its WAL position is stuck at %s. Check its log and the network between the two members", s.Member, v.primary.Member, lsn(s.Position))
	default:
		j.find(ruleReceiving, no, "%s has been stuck at WAL position %s for %s, although %s reports it as %s. The replica may be frozen or disconnected", s.Member, lsn(s.Position), textutil.FormatAge(within), v.primary.Member, v.primary.sender(s.Member).State)
	}
	return later
}

// writes says whether the synthetic client gets through, so that there is WAL to receive.
func (j *job) writes() bool {
	_, trouble := j.client.Attempts()
	return trouble == nil
}

// expect holds the loss that a promotion would bring now against the objective.
func (j *job) expect(b recovery.StandbyLag, planned bool) {
	text, rpo := []string{b.Member + " is " + textutil.FormatCount(b.LagBytes, "byte") + " behind"}, j.move.Target.RPO
	if b.Measured {
		text[0] += " (at most " + synthetic.FormatSeconds(b.Lag) + " of writes)"
	}
	text = append(text, textutil.Either(b.Sync, "It is synchronous, so no acknowledged commit would be lost",
		textutil.Either(planned, "It is asynchronous, but a switchover loses data only if the primary fails before the switchover completes", "It is not known to be synchronous, so any missing writes would be lost")))
	summary := strings.Join(text, ". ")
	switch {
	case rpo == nil || b.Sync:
		j.say(ruleExpected, health.Yes, "%s", summary)
	case *rpo == 0 && planned: // The switchover itself loses nothing.
		j.say(ruleExpected, health.Wait, "%s. The RPO is 0s, which requires synchronous replication", summary)
	case *rpo == 0, b.Lag > *rpo, !b.Measured && b.LagBytes > 0:
		j.say(ruleExpected, health.No, "%s. The RPO is %s, and a promotion now could exceed it. Wait for the replica to catch up, choose another member, "+
			"or accept the loss with `--override %s`", summary, *rpo, ruleExpected)
	default:
		j.say(ruleExpected, health.Yes, "%s", summary)
	}
}

// archive lets a standby ask its archive for a file that is not there, as its promotion will.
func (j *job) archive(ctx context.Context, member, no string) {
	limit, cancel := context.WithTimeout(ctx, archiveSlow+2*j.client.Timeout)
	defer cancel()
	began := j.client.Now()
	text, err := j.sessions.ask(limit, member, "SELECT quorate.archive_wait()")
	took := time.Duration(number(text)) * time.Millisecond
	if err != nil && limit.Err() == nil {
		j.find(ruleArchive, health.Wait, "cannot test the restore_command of %s: %v", member, err)
		return
	} else if err != nil {
		took = j.client.Now() - began
	}
	if took < archiveSlow {
		j.find(ruleArchive, health.Yes, "the WAL archive of %s responded in %s", member, synthetic.FormatSeconds(took))
		return
	}
	j.find(ruleArchive, no, "the restore_command of %s takes %s%s, which would delay its promotion by about %s. "+
		"The WAL archive may be unreachable. Fix the archive, or remove restore_command",
		member, textutil.Either(err != nil, "over ", ""), synthetic.FormatSeconds(took), textutil.FormatAge(archiveAsks*took))
}
