package postgres

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// rejoin waits until each other member has the primary's history, and was seen to replay what the primary wrote after this step
// began. Two promotions at one position have even the same history; then only the second proof fails.
func (j *job) rejoin(ctx context.Context, v *survey) {
	primary, epoch := v.primary, v.epoch
	first := map[string]*server{} // the first answer of each
	forks, open := map[string]string{}, map[string]string{}
	for once := true; once || ctx.Err() == nil; once, v = false, j.sessions.survey(ctx) {
		if v.alive && v.epoch != epoch {
			primary, epoch = v.primary, v.epoch
		}
		clear(open)
		for _, s := range v.others {
			why := unjoined(s, primary)
			if s.Err == nil && v.alive && fork(s, v.primary) != "" {
				forks[s.Member] = fork(s, v.primary)
			}
			if was := first[s.Member]; why == "" && (was == nil || s.Replayed == was.Replayed && (s.Delay == 0 || s.Position == was.Position)) {
				first[s.Member], why = s, "its WAL replay is stuck at "+lsn(s.Replayed)
			}
			if why != "" {
				open[s.Member] = why
			}
		}
		if len(open) == 0 {
			break
		}
		for range 3 { // this may last for an hour
			synthetic.SleepFastInterval(ctx)
		}
	}
	for _, name := range textutil.SortedKeys(forks) {
		if open[name] == "" {
			j.say(ruleDiverged, health.Wait, "%s has rejoined, and its diverged data was discarded. Earlier, %s", name, forks[name])
		}
	}
	for _, name := range textutil.SortedKeys(open) {
		j.say(ruleRejoin, health.No, "%s has not rejoined: %s. %s", name, open[name], textutil.Either(forks[name] != "",
			fmt.Sprintf("Save any data that exists only on this member, "+
				"then run `patronictl -c /etc/patroni/config.yml reinit %s %s`", j.client.Cluster, name), "Start the member, or check its Patroni log"))
	}
	if len(open) == 0 {
		j.say(ruleRejoin, health.Yes, "every replica has the same timeline history as %s, and has replayed its WAL beyond %s", primary.Member, lsn(primary.Position))
	}
}

// unjoined says why a member's rejoin is not proven, or "". primary is an earlier sight.
func unjoined(s, primary *server) string {
	switch {
	case s.Err != nil:
		return "it is not responding (" + s.Err.Error() + ")"
	case fork(s, primary) != "":
		return fork(s, primary)
	case !s.Standby:
		return "it is running as a primary"
	case s.Delay > 0 && s.Position > primary.Position: // its replay is late on purpose
	case s.Replayed < primary.Position || s.Timeline != primary.Timeline || s.Marker <= primary.Marker:
		return fmt.Sprintf("it has replayed WAL up to %s on timeline %d. It has not replayed the changes that %s wrote after %s", lsn(s.Replayed), s.Timeline, primary.Member, lsn(primary.Position))
	}
	return ""
}
