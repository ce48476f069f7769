package postgres

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// timelineEnd is one line of a PostgreSQL timeline history file: a timeline, and the WAL position
// at which the next timeline branched off. Every promotion starts a new timeline.
type timelineEnd struct {
	Timeline uint32
	Position uint64
}

// parseHistory parses a timeline history file. PostgreSQL's timeline.c describes the format of its
// lines: "1<tab>0/3000158<tab>reason". Other lines are skipped.
func parseHistory(text string) (out []timelineEnd) {
	for line := range strings.Lines(text) {
		var e timelineEnd
		var high, low uint64
		if _, err := fmt.Sscanf(line, "%d %X/%X", &e.Timeline, &high, &low); err == nil {
			e.Position = high<<32 | low
			out = append(out, e)
		}
	}
	return out
}

// formatLSN formats a WAL position (log sequence number) as PostgreSQL does.
func formatLSN(position uint64) string { return fmt.Sprintf("%X/%X", position>>32, uint32(position)) }

// timelinePath returns the timelines that a server has been on, oldest first, each with the
// position at which the server left it. The last element is the current timeline and position.
func (s *server) timelinePath() []timelineEnd {
	return append(parseHistory(s.History), timelineEnd{s.Timeline, s.Position})
}

// findDivergence returns the last timeline and position that a server has in common with the
// primary. ok is false if the server has no WAL that the primary lacks. It compares the positions
// at which timelines end, because two independent promotions can choose the same timeline number.
func findDivergence(s, primary *server) (at timelineEnd, ok bool) {
	serverPath, primaryPath := s.timelinePath(), primary.timelinePath()
	// The primary may have written more since it was queried.
	primaryPath[len(primaryPath)-1].Position = ^uint64(0)
	for i, e := range serverPath {
		if i >= len(primaryPath) || e.Timeline != primaryPath[i].Timeline {
			return serverPath[max(i-1, 0)], true
		}
		isCurrent := i == len(serverPath)-1
		wentFurther := e.Position > primaryPath[i].Position
		branchedEarlier := !isCurrent && e.Position < primaryPath[i].Position
		if wentFurther || branchedEarlier {
			return timelineEnd{e.Timeline, min(e.Position, primaryPath[i].Position)}, true
		}
	}
	return timelineEnd{}, false
}

// checkNotDiverged returns an error if a server belongs to another PostgreSQL cluster than the
// primary, or has WAL that the primary lacks. For a standby, only replayed WAL counts. The
// incomplete record that a failed primary sent last lies beyond the branch point on every standby,
// but is never replayed.
func checkNotDiverged(s, primary *server) error {
	if s.System != primary.System {
		return fmt.Errorf("it belongs to a different PostgreSQL cluster. Its system identifier is %s, but %s has %s",
			s.System, primary.Member, primary.System)
	}
	replayed := *s
	if s.Standby {
		replayed.Position = s.Replayed
	}
	at, hasDiverged := findDivergence(&replayed, primary)
	if !hasDiverged || hasJustFollowed(s, primary, at) {
		return nil
	}
	extraBytes := max(replayed.Position, at.Position) - at.Position
	return fmt.Errorf("it diverged from %s at WAL position %s on timeline %d. Its own WAL continued for %[4]s, up to "+
		"%[5]s on timeline %[6]d, and %[1]s lacks that WAL",
		primary.Member, formatLSN(at.Position), at.Timeline, textutil.FormatCount(extraBytes, "byte"),
		formatLSN(replayed.Position), s.Timeline)
}

// hasJustFollowed reports whether a standby only appears to have diverged at branch. A standby that
// has followed the primary to a new timeline still reports the previous one until it has replayed
// a test write. No primary streams a timeline beyond its end, so a standby that has received WAL
// from the primary beyond the branch point is on the new timeline.
func hasJustFollowed(s, primary *server, branch timelineEnd) bool {
	if !s.Standby || s.Timeline != branch.Timeline {
		return false
	}
	// This is the standby's row in the primary's pg_stat_replication.
	connection := cmp.Or(s.laterSender, primary.senderFor(s.Member))
	if connection == nil || connection.State == "startup" {
		return false
	}
	// At each retry, PostgreSQL 15 briefly lists a diverged standby as streaming, with that standby's
	// own position as flushed. See findings/postgres-diverged-standby-streams.sh.
	return min(connection.Sent, connection.Flushed) > branch.Position
}

// findPromotionPoint returns the WAL position at which the history of the current primary left the
// timeline of the old primary. ok is false if the current primary does not descend from that
// timeline. The step "verify" uses the position to report the WAL that only the old primary has.
func findPromotionPoint(current, old *server) (at uint64, ok bool) {
	oldHistory := parseHistory(old.History)
	currentHistory := parseHistory(current.History)
	n := len(oldHistory)
	if current.System != old.System || len(currentHistory) <= n {
		return 0, false
	}
	if !slices.Equal(currentHistory[:n], oldHistory) || currentHistory[n].Timeline != old.Timeline {
		return 0, false
	}
	return currentHistory[n].Position, true
}
