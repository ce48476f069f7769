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

// The rules of a check; docs/measuring.md has a row for each.
const (
	rulePrimary   = "primary.answers"
	ruleFit       = "standby.fit"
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
		j.findings = append(j.findings, j.client.Ready(ctx, j.Work))
	}
	v := j.await(ctx, 3*j.client.Timeout, func(v *survey) bool {
		s := v.member(j.Target.Member)
		return (v.alive || !planned) && (s == nil || s.Err == nil)
	})
	switch {
	case v.primary == nil:
		j.say(rulePrimary, textutil.Either(planned || j.move.Aim.RPO != nil, health.No, health.Wait), "the loss cannot be foreseen: %s has not seen the primary of this epoch (%v); `witnessctl cluster show %s` has the positions that the members reported",
			j.client.Node.Name(), cmp.Or(v.trouble, errNoPrimary), j.client.Cluster)
		return
	case !v.alive:
		j.find(rulePrimary, no, "%s does not answer as primary (%v); it was last seen %s ago, and what it wrote since is not known", v.primary.Member, cmp.Or(v.trouble, errNoPrimary), synthetic.Seconds(v.at-v.primary.At))
	}
	s := v.member(cmp.Or(j.Target.Member, v.best()))
	if s == nil {
		j.said = append(j.said, "no standby is to take over")
		return
	}
	b := v.standby(s)
	if b.Unfit == "" && s.Err != nil {
		b.Unfit = textutil.Clip("its PostgreSQL does not answer: " + s.Err.Error())
	}
	if j.expected = &b; b.Unfit != "" {
		j.say(ruleFit, health.No, "%s must not take over: %s; choose another member, or mend this one", s.Member, b.Unfit)
		return
	}
	j.find(ruleFit, health.Yes, "%s has the history of %s", s.Member, v.primary.Member)
	if v.alive {
		later := j.receiving(ctx, v, s, no)
		if now := later.member(s.Member); now != nil && later.primary != nil && later.standby(now).Unfit == "" {
			b = later.standby(now)
		}
	}
	j.expect(b, planned)
	if s.Paused || s.Delay > 0 {
		j.find(ruleDelayed, no, "%s %s: its promotion first replays %d bytes, mistakes too; to stop before one, start it with recovery_target_time and recovery_target_action = promote", s.Member,
			textutil.Either(s.Paused, "has paused its replay", "replays "+textutil.Span(time.Duration(s.Delay)*time.Millisecond)+" late on purpose"), s.Position-min(s.Replayed, s.Position))
	}
	if s.ReadOnly {
		j.find(ruleReadOnly, no, "%s would reject writes after its promotion, because default_transaction_read_only "+
			"is on. Turn it off on that member", s.Member)
	}
	if risks := slotsAtRisk(v.primary, s); len(risks) > 0 {
		j.find(ruleSlots, no, "failover slots are not ready on %s: %s", s.Member, textutil.Some(risks, 5))
	}
	if s.Restores {
		j.archive(ctx, s.Member, no)
	}
	if v.alive {
		j.digests = j.digestAll(ctx, v.primary.Member, no)
	}
}

var errNoPrimary = errors.New("no member holds the cluster and takes writes")

// await surveys until that is as wanted, or a time has passed.
func (j *job) await(ctx context.Context, within time.Duration, good func(*survey) bool) *survey {
	v := j.sessions.survey(ctx)
	for until := j.client.Now() + within; !good(v) && j.client.Now() < until && synthetic.Pause(ctx); {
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
		j.find(ruleReceiving, health.Yes, "%s receives WAL", s.Member)
	case v.primary.sender(s.Member) == nil:
		j.find(ruleReceiving, no, "%s has no connection to %s, and stands still at %s: see its log, and the network between them", s.Member, v.primary.Member, lsn(s.Position))
	default:
		j.find(ruleReceiving, no, "%s has stood still at %s for %s, though %s calls it %s: it is frozen or cut off", s.Member, lsn(s.Position), textutil.Span(within), v.primary.Member, v.primary.sender(s.Member).State)
	}
	return later
}

// writes says whether the synthetic client gets through, so that there is WAL to receive.
func (j *job) writes() bool {
	_, trouble := j.client.Attempts()
	return trouble == nil
}

// expect holds the loss that a promotion would bring now against the objective.
func (j *job) expect(b recovery.Standby, planned bool) {
	text, rpo := []string{b.Member + " is " + textutil.Count(b.LagBytes, "byte") + " behind"}, j.move.Aim.RPO
	if b.Timed {
		text = append(text, "at most "+synthetic.Seconds(b.Lag)+" of writes")
	}
	text = append(text, textutil.Either(b.Sync, "synchronous: nothing confirmed would be lost",
		textutil.Either(planned, "asynchronous: lost only if the primary dies in the middle", "not known to be synchronous: that would be lost")))
	summary := strings.Join(text, ", ")
	switch {
	case rpo == nil || b.Sync:
		j.say(ruleExpected, health.Yes, "%s", summary)
	case *rpo == 0 && planned: // The switchover itself loses nothing.
		j.say(ruleExpected, health.Wait, "%s; the objective is 0s, which requires synchronous replication", summary)
	case *rpo == 0, b.Lag > *rpo, !b.Timed && b.LagBytes > 0:
		j.say(ruleExpected, health.No, "%s; the objective is %s: wait for it, choose another member, "+
			"or accept the loss with --override %s", summary, *rpo, ruleExpected)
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
		j.find(ruleArchive, health.Wait, "%s has a restore_command, which was not tried: %v", member, err)
		return
	} else if err != nil {
		took = j.client.Now() - began
	}
	if took < archiveSlow {
		j.find(ruleArchive, health.Yes, "the archive of %s answers in %s", member, synthetic.Seconds(took))
		return
	}
	j.find(ruleArchive, no, "the restore_command of %s takes %s%s, so its promotion would wait about %s: the archive is out of reach; mend that, or take the command out",
		member, textutil.Either(err != nil, "over ", ""), synthetic.Seconds(took), textutil.Span(archiveAsks*took))
}
