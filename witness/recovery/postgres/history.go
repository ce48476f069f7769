package postgres

import (
	"fmt"
	"slices"
	"strings"
)

// end is a line of a history file: a timeline, and the position at which the next one went on from it.
type end struct {
	Timeline uint32
	Position uint64
}

// history reads a file as PostgreSQL's timeline.c describes it: "1<tab>0/3000158<tab>reason".
func history(text string) (out []end) {
	for line := range strings.Lines(text) {
		var e end
		var high, low uint64
		if _, err := fmt.Sscanf(line, "%d %X/%X", &e.Timeline, &high, &low); err == nil {
			e.Position = high<<32 | low
			out = append(out, e)
		}
	}
	return out
}

// lsn writes a position as PostgreSQL does.
func lsn(position uint64) string { return fmt.Sprintf("%X/%X", position>>32, uint32(position)) }

// path is the timelines that a server has been on, each with the position up to which. It goes on on the last one.
func (s *server) path() []end { return append(history(s.History), end{s.Timeline, s.Position}) }

// parted returns the last position that a server has in common with the primary, and the timeline of it; ok is false if all that it
// has is the primary's too. It goes by where timelines end, since two promotions that never heard of each other take one number.
func parted(s, primary *server) (at end, ok bool) {
	own, right := s.path(), primary.path()
	right[len(right)-1].Position = ^uint64(0) // it has written on since it was asked
	for i, e := range own {
		if i >= len(right) || e.Timeline != right[i].Timeline {
			return own[max(i-1, 0)], true
		}
		if last := i == len(own)-1; e.Position > right[i].Position || !last && e.Position < right[i].Position {
			return end{e.Timeline, min(e.Position, right[i].Position)}, true
		}
	}
	return end{}, false
}

// fork says what a standby has that the primary has not, or "". It goes by what is replayed: the torn record that a dead
// primary has sent last lies behind the fork on every standby.
func fork(s, primary *server) string {
	if s.System != primary.System {
		return fmt.Sprintf("it belongs to a different PostgreSQL cluster (its system identifier is %s, but %s has %s)", s.System, primary.Member, primary.System)
	}
	replayed := *s
	if s.Standby {
		replayed.Position = s.Replayed
	}
	at, ok := parted(&replayed, primary)
	// Until a marker has come, a standby that has followed still names the timeline before. No primary streams that one past its end.
	if row := primary.sender(s.Member); !ok || s.Standby && s.Timeline == at.Timeline && row != nil && row.State != "startup" && row.Flushed > at.Position {
		return ""
	}
	return fmt.Sprintf("it diverged from %s at %s on timeline %d. It has %d bytes of WAL that %[1]s lacks. "+
		"Its WAL ends at %[5]s on its current timeline %[6]d",
		primary.Member, lsn(at.Position), at.Timeline, max(replayed.Position, at.Position)-at.Position, lsn(replayed.Position), s.Timeline)
}

// continues returns where a new primary went on from the timeline of an old one; ok is false if it has another past.
func continues(now, old *server) (at uint64, ok bool) {
	was, is := history(old.History), history(now.History)
	if now.System != old.System || len(is) <= len(was) || !slices.Equal(is[:len(was)], was) || is[len(was)].Timeline != old.Timeline {
		return 0, false
	}
	return is[len(was)].Position, true
}
