package risklog_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service/risklog"
)

// leader applies the updates of a tracker to a state, as the Raft leader does.
type leader struct {
	t       *testing.T
	state   *witness.State
	tracker risklog.Tracker
	term    uint64
	now     time.Duration
	unknown string // unknown is the ID of a risk that the analysis cannot assess.
}

func newLeader(t *testing.T) *leader {
	return &leader{t: t, state: witness.New(), term: 1, now: time.Hour}
}

func (l *leader) apply(cmd entry.Command) {
	stamp := entry.Stamp{Time: entry.Time(l.now), Wall: l.now.Milliseconds()}
	next, result, _ := l.state.Apply(entry.Entry{Index: l.state.Index + 1, Term: l.term, Stamp: stamp, Cmd: cmd})
	if result.Err != nil {
		l.t.Fatal(result.Err)
	}
	l.state = next
}

// analyzeAfter advances the time, and records an analysis that finds the given risks.
func (l *leader) analyzeAfter(wait time.Duration, ids ...string) {
	l.now += wait
	analysis := risklog.Analysis{
		Term:      l.term,
		Now:       entry.Time(l.now),
		IsUnknown: func(r *risklog.Record) bool { return r.ID == l.unknown },
	}
	for _, id := range ids {
		analysis.Risks = append(analysis.Risks, risklog.Risk{ID: id})
	}
	if update, isDue := l.tracker.DueUpdate(&l.state.Risks, analysis); isDue {
		l.apply(update)
	}
}

// formatRecords lists the records of a period with their times in minutes.
func (l *leader) formatRecords(start, end int64) string {
	var out []string
	for _, r := range l.state.Risks.Between(start, end) {
		out = append(out, fmt.Sprintf("%s %d-%d", r.ID, r.OpenedAt/60000, r.ClosedAt/60000))
	}
	return strings.Join(out, ", ")
}

func TestOnlyLastingChangesAreRecorded(t *testing.T) {
	l := newLeader(t)
	must.Equal(t, l.state.Risks.IsCompleteBetween(math.MaxInt64, math.MaxInt64), false)
	l.analyzeAfter(0, "a", "brief")
	l.analyzeAfter(time.Minute, "a")
	l.analyzeAfter(time.Minute, "brief")
	l.analyzeAfter(time.Minute, "a")
	must.Equal(t, l.formatRecords(0, math.MaxInt64), "a 61-0")

	l.unknown = "a"
	l.analyzeAfter(time.Minute)
	l.analyzeAfter(time.Minute)
	l.unknown = ""
	l.analyzeAfter(time.Minute)
	l.term++
	l.analyzeAfter(time.Minute)
	must.Equal(t, l.formatRecords(0, math.MaxInt64), "a 61-0")

	l.analyzeAfter(time.Minute)
	l.analyzeAfter(time.Minute, "a")
	l.analyzeAfter(time.Minute, "a")
	must.Equal(t, l.formatRecords(0, math.MaxInt64), "a 61-68, a 70-0")
	must.Equal(t, l.formatRecords(0, 70*60000), "a 61-68")
	must.Equal(t, l.formatRecords(69*60000, math.MaxInt64), "a 70-0")
	must.Equal(t, l.state.Risks.IsCompleteBetween(60*60000, math.MaxInt64), true)
	must.Equal(t, l.state.Risks.IsCompleteBetween(59*60000, math.MaxInt64), false)
}

func TestRecordIsBoundedAndSurvivesASnapshot(t *testing.T) {
	l := newLeader(t)
	for round := range 3 {
		var ids []string
		for i := range risklog.MaxOpen + 10 {
			ids = append(ids, fmt.Sprint(round, "/", i))
		}
		for range 30 {
			l.analyzeAfter(time.Minute, ids...)
		}
	}
	must.Equal(t, len(l.state.Risks.Between(0, math.MaxInt64)), risklog.MaxOpen+risklog.MaxClosed)
	must.Equal(t, l.state.Risks.IsCompleteBetween(l.now.Milliseconds(), math.MaxInt64), false)

	large := risklog.Risk{ID: "large", Text: strings.Repeat("x", 9000), Services: make([]string, 900)}
	l.apply(risklog.Update{Closed: []string{"2/0", "2/1"}, Opened: []risklog.Risk{large}})
	stored := l.state.Risks.Open("large")
	must.Equal(t, len(stored.Services), risklog.MaxNames)
	must.Equal(t, stored.Truncated && len(stored.Text) < 1000, true)
	must.Equal(t, l.state.Risks.IsCompleteBetween(l.now.Milliseconds(), math.MaxInt64), false)
	must.Equal(t, l.state.Risks.IsCompleteBetween(l.now.Milliseconds()+1, math.MaxInt64), true)

	before, hash := l.formatRecords(0, math.MaxInt64), l.state.Hash()
	l.state = must.Get(witness.Unmarshal(must.Get(l.state.Marshal())(t)))(t)
	must.Equal(t, l.formatRecords(0, math.MaxInt64), before)
	must.Equal(t, l.state.Hash(), hash)
}

func TestRestoreLeavesAGap(t *testing.T) {
	const hour = 3_600_000
	l := newLeader(t)
	l.state.ClusterID = 1
	l.analyzeAfter(0)
	for range 2 { // The backups are from the hours 2 and 4, and each is restored an hour later.
		l.now += 2 * time.Hour
		l.state.Availability.Until = l.now.Milliseconds() - hour
		l.state.Index += 1000
		l.apply(witness.Restore{ClusterID: l.state.ClusterID + 1, Node: "w1", PublicKey: "key"})
		l.state = must.Get(witness.Unmarshal(must.Get(l.state.Marshal())(t)))(t)
		must.Equal(t, l.state.Risks.IsCompleteBetween(l.now.Milliseconds()-1, math.MaxInt64), false)
		must.Equal(t, l.state.Risks.IsCompleteBetween(l.now.Milliseconds()+1, math.MaxInt64), true)
		must.Equal(t, l.state.Risks.IsCompleteBetween(hour, 2*hour), true)
		must.Equal(t, l.state.Risks.IsCompleteBetween(hour, 2*hour+1), false)
	}
}
