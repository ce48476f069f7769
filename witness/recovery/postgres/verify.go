package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"quorate/witness/health"
	"quorate/witness/recovery"
	"quorate/witness/recovery/synthetic"
	"quorate/witness/words"
)

// The rules of a verify.
const (
	ruleSynchronous = "loss.synchronous"
	rulePlanned     = "loss.planned"
	ruleTimeline    = "timeline.continues"
	ruleDiverged    = "timeline.diverged"
	ruleRejoin      = "rejoin.proven"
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
	v := j.await(ctx, j.Left, func(v *survey) bool { return v.alive })
	if !v.alive {
		j.say(rulePrimary, health.No, "nothing is verified: the primary does not answer (%v); `witnessctl status` says who it should be", cmp.Or(v.trouble, errNoPrimary))
		return
	}
	if wants(recovery.CheckTimeline) {
		j.timeline(v, outage.Last)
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
	j.measured, j.objectives, j.said = &o.Measurement, o.Against(j.move.Aim.Objectives), append(j.said, o.Sentence())
	switch {
	case o.Synchronous > 0:
		j.find(ruleSynchronous, health.No, "%s; %d of them had waited for a synchronous standby, so the wrong one was promoted: keep the data of %s, which may be the only copy", o.Sentence(), o.Synchronous, j.move.From)
	case o.Loss.Transactions > 0 && j.move.Step != nil && j.move.Step.Kind == recovery.StepSwitchover:
		j.find(rulePlanned, health.No, "%s; a switchover must lose nothing: keep the data of %s, which may be the only copy", o.Sentence(), j.move.From)
	}
	return o
}

// timeline proves that the primary goes on from the one before, and lists what only that one has. The host of that one is still
// off after a failover: later pg_rewind throws it away before anybody can log in. last is the last write that it confirmed, if known.
func (j *job) timeline(v *survey, last synthetic.Attempt) {
	now, old := v.primary, j.primary(j.move.Epoch)
	if v.epoch == j.move.Epoch {
		j.find(ruleTimeline, health.Yes, "%s has not moved: %s is on timeline %d", j.client.Cluster, now.Member, now.Timeline)
		return
	} else if old == nil {
		j.say(ruleTimeline, health.Wait, "timeline %d is not compared: %s has not seen the primary before", now.Timeline, j.client.Node.Name())
		return
	}
	at, ok := continues(now, old)
	if !ok {
		j.say(ruleTimeline, health.No, "%s (timeline %d) does not go on from timeline %d of %s, but has another past: all that was written on that timeline is missing; stop the clients, and keep the data of %[4]s", now.Member, now.Timeline, old.Timeline, old.Member)
		return
	}
	j.say(ruleTimeline, health.Yes, "timeline %d goes on from %d at %s", now.Timeline, old.Timeline, lsn(at))
	had := max(old.Position, words.Either(last.Timeline == old.Timeline, last.Position, 0))
	list := fmt.Sprintf("before its Patroni starts and rewinds it, copy its data, or list that with `pg_waldump --path DATA/pg_wal --timeline %d --start %s`", old.Timeline, lsn(at))
	switch {
	case had > at:
		j.say(ruleDiverged, health.Wait, "only %s has the WAL from %s to at least %s (%d bytes): %s", old.Member, lsn(at), lsn(had), had-at, list)
	case j.move.Step == nil || j.move.Step.Kind == recovery.StepFailover:
		j.find(ruleDiverged, health.Wait, "%s may have written on after it was last seen: %s", old.Member, list)
	}
}

// rejoin waits until each other member has the primary's history, and has replayed what the primary wrote after this step began.
// Two promotions at one position have even the same history; then only the second proof fails.
func (j *job) rejoin(ctx context.Context, first *survey) {
	forks, open := map[string]string{}, map[string]string{}
	for v := first; ; {
		if v.epoch != first.epoch {
			first = v
		}
		if v.alive && first.alive {
			clear(open)
			for _, s := range v.others {
				if open[s.Member] = unjoined(s, first.primary); open[s.Member] == "" {
					delete(open, s.Member)
				} else if s.Err == nil && fork(s, first.primary) != "" {
					forks[s.Member] = open[s.Member]
				}
			}
			if len(open) == 0 {
				break
			}
		} else if !first.alive {
			first.epoch = 0 // take the next one
		}
		for range 5 { // this may last for an hour
			synthetic.Pause(ctx)
		}
		if v = j.sessions.survey(ctx); ctx.Err() != nil {
			break
		}
	}
	for _, name := range words.SortedKeys(forks) {
		if open[name] == "" {
			j.say(ruleDiverged, health.Wait, "%s was %s; that is thrown away", name, strings.TrimPrefix(forks[name], "is "))
		}
	}
	for _, name := range words.SortedKeys(open) {
		j.say(ruleRejoin, health.No, "%s has not rejoined: it %s; %s", name, open[name], words.Either(forks[name] != "",
			fmt.Sprintf("save what only it has, then `patronictl reinit %s %s`", j.client.Cluster, name), "start it, or see the log of its Patroni"))
	}
	if len(open) == 0 && first.alive {
		j.say(ruleRejoin, health.Yes, "each standby has the history of %s, and has replayed its writes up to %s", first.primary.Member, lsn(first.primary.Position))
	} else if len(open) == 0 {
		j.say(rulePrimary, health.No, "no rejoin is proven: %v", errNoPrimary)
	}
}

// unjoined says why a member's rejoin is not proven, or "". primary is an earlier sight.
func unjoined(s, primary *server) string {
	switch {
	case s.Err != nil:
		return "does not answer: " + s.Err.Error()
	case fork(s, primary) != "":
		return "is " + fork(s, primary)
	case !s.Standby:
		return "is a primary itself"
	case s.Delay > 0 && s.Position > primary.Position: // its replay is late on purpose
	case s.Replayed < primary.Position || s.Timeline != primary.Timeline || s.Marker <= primary.Marker:
		return fmt.Sprintf("has replayed up to %s on timeline %d, and not what %s wrote after %s", lsn(s.Replayed), s.Timeline, primary.Member, lsn(primary.Position))
	}
	return ""
}
