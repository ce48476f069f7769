package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// verifyRejoin waits until every other member has rejoined as a standby or ctx ends, and records
// the findings. A member has rejoined if it has the primary's timeline history, and has been seen
// to replay WAL that the primary wrote after this check began. The history alone is not enough,
// because two promotions at the same position produce the same history.
//
// members holds the first status of all members. If another promotion increases the epoch during
// the wait, the members are compared with the new primary.
func (j *job) verifyRejoin(ctx context.Context, members *survey) {
	primary, epoch := members.primary, members.epoch
	baseline := map[string]*server{}  // Each member's progress is measured against this status.
	divergences := map[string]error{} // These members were seen diverged at some point.
	pending := map[string]error{}     // These members have not rejoined yet.
	for {
		if members.primaryAlive && members.epoch != epoch {
			primary, epoch = members.primary, members.epoch
		}
		clear(pending)
		for _, s := range members.others {
			if s.Err == nil && members.primaryAlive {
				if err := checkNotDiverged(s, members.primary); err != nil {
					divergences[s.Member] = err
				}
			}
			if err := checkRejoined(s, primary); err != nil {
				pending[s.Member] = err
			} else if !hasProgressed(baseline[s.Member], s) {
				baseline[s.Member] = s
				pending[s.Member] = errors.New("its WAL replay is stuck at " + formatLSN(s.Replayed))
			}
		}
		if len(pending) == 0 {
			break
		}
		for range 3 { // The wait can last for an hour, so the members are polled less often.
			synthetic.SleepFastInterval(ctx)
		}
		members = j.sessions.surveyMembers(ctx)
		if ctx.Err() != nil {
			break
		}
	}
	j.addRejoinFindings(primary, divergences, pending)
}

// hasProgressed reports whether a standby has replayed WAL between two queries. For a standby that
// delays its replay on purpose, receiving WAL is enough. earlier is nil for the first query.
func hasProgressed(earlier, current *server) bool {
	if earlier == nil {
		return false
	}
	hasReceivedWAL := current.Position != earlier.Position
	return current.Replayed != earlier.Replayed || current.Delay != 0 && hasReceivedWAL
}

// addRejoinFindings records a warning for each member that had diverged but has rejoined, a failure
// for each member that is still pending, and a success if none is. Both maps are keyed by member.
func (j *job) addRejoinFindings(primary *server, divergences, pending map[string]error) {
	for _, name := range textutil.SortedKeys(divergences) {
		if pending[name] == nil {
			j.addSummaryFinding(ruleDiverged, health.Wait,
				"%s has rejoined, but lost any writes that the new primary did not have. Those may include committed "+
					"transactions. Before it rejoined, %s",
				name, divergences[name])
		}
	}
	for _, name := range textutil.SortedKeys(pending) {
		advice := "Check that Patroni is running on that member, and read its log"
		if divergences[name] != nil {
			advice = fmt.Sprintf("The member must be reinitialized, which erases its data directory. First save any "+
				"data that exists only on this member. Then run `patronictl -c /etc/patroni/config.yml reinit %s "+
				"%s`", j.client.Cluster, name)
		}
		j.addSummaryFinding(ruleRejoin, health.No, "%s has not rejoined: %s. %s", name, pending[name], advice)
	}
	if len(pending) == 0 {
		j.addSummaryFinding(ruleRejoin, health.Yes,
			"all replicas follow %s. Each replica has the same timeline history as that primary, "+
				"and has replayed the WAL beyond position %s",
			primary.Member, formatLSN(primary.Position))
	}
}

// checkRejoined returns an error unless a member is a standby that has not diverged and has
// replayed a test write that is newer than primary, which is an earlier status of the primary.
// Marker is the counter that each test write of this witness increments. A standby with a replay
// delay only needs to have received newer WAL.
func checkRejoined(s, primary *server) error {
	if s.Err != nil {
		return errors.New("it is not responding. Error: " + s.Err.Error())
	}
	if err := checkNotDiverged(s, primary); err != nil {
		return err
	}
	switch {
	case !s.Standby:
		return errors.New("it is running as a primary, which risks split-brain")
	case s.Delay > 0 && s.Position > primary.Position:
		return nil // The standby delays its replay on purpose.
	case s.Replayed < primary.Position || s.Timeline != primary.Timeline || s.Marker <= primary.Marker:
		return fmt.Errorf("it has replayed WAL up to %s on timeline %d. To catch up with %s, it must replay past %s",
			formatLSN(s.Replayed), s.Timeline, primary.Member, formatLSN(primary.Position))
	}
	return nil
}
