package synthetic

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/recovery"
)

// story makes attempts, one for each 100 ms: + is confirmed, s the same with a synchronous standby, w has the warning, x fails,
// ? gets no answer and is not committed, ! gets none and is, and in . the attempt before still hangs. A digit is a promotion that
// loses so many. | is where the move begins.
func story(text string, writes bool) (all []Attempt, from time.Duration) {
	var now, began time.Duration
	row, timeline := int64(100), uint32(1)
	for _, r := range text {
		switch {
		case r == '|':
			from = now
			continue
		case r >= '0' && r <= '9':
			row, timeline = row-int64(r-'0'), timeline+1
			continue
		}
		if now += FastInterval; r == '.' {
			continue
		}
		a := Attempt{Started: began + FastInterval - time.Millisecond, Ended: now, Interval: FastInterval, Sync: r == 's' || r == 'w'}
		a.Result = map[rune]Result{'+': Confirmed, 's': Confirmed, 'w': Unreplicated, '?': InDoubt, '!': InDoubt}[r]
		if writes && r != 'x' {
			a.WrittenValue = row + 1
		}
		if writes && a.Result >= Unreplicated {
			a.FoundValue, a.Timeline, a.Position = row, timeline, uint64(row)*10
		}
		if strings.ContainsRune("+sw!", r) {
			row++
		}
		all, began = append(all, a), now
	}
	return all, from
}

func TestMeasure(t *testing.T) {
	for _, c := range []struct{ story, want string }{
		{"++++++|+xxx0+++++", "400ms lost 0 in 0s doubt 0 sync 0"},
		{"++++++|+?xx3+++++", "400ms lost 3 in 300ms doubt 1 sync 0"},
		{"++++++|+!xx1+++++", "400ms lost 0 in 0s doubt 1 sync 0"},                 // only what nobody was told of
		{"++++++|+!xx0+++++", "400ms lost 0 in 0s doubt 0 sync 0"},                 // and that survived
		{"++++++!+|+xx4+++++", "600ms lost 3 in 400ms doubt 1 sync 0"},             // one in doubt among the lost
		{"++|+xx9+++++", "300ms lost 9 in 200ms doubt 0 sync 0"},                   // more than the record has
		{"+++sss|wwx3+++++", "400ms lost 3 in 300ms doubt 0 sync 1"},               // a warning is no success, but a loss
		{"++++++|....................0++++++", "2.1s lost 0 in 0s doubt 0 sync 0"}, // a pooler has paused
		{"++++++|xx++x2+xx+++++", "900ms lost 2 in 400ms doubt 0 sync 0"},          // back for a moment only
		{"+xxxxxxxx+++++|x0+++++xxxxxx+++++", "200ms lost 0 in 0s doubt 0 sync 0"}, // other outages, before and after
		{"++++++xx5++++++|+xxx0+++++", "400ms lost 0 in 0s doubt 0 sync 0"},        // the move before has lost some
		{"++++++|xx0++++", ErrNotSteady.Error()},
		{"++++++|xx0++++x+", ErrNotSteady.Error()},
		{"xx|xx0++++++", ErrNoPriorWrite.Error()},
	} {
		all, from := story(c.story, true)
		o, err := Measure(all, from, from)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(o.RecoveryTime, " lost ", o.Loss.Transactions, " in ", o.Loss.Time, " doubt ", o.Loss.InDoubt, " sync ", o.LostSynchronous)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.story, got, c.want)
		}
	}
}

func TestMeasureWithoutData(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"+xxxxxxx+++++|++x++++++xxx+++++":      400 * time.Millisecond,
		"++++++|+....+++++xx+++++":             300 * time.Millisecond, // slow is not down
		"++++++|++++++++++++++++++":            FastInterval,
		"++++++|+xx++++++++++++++xxxxxx++++++": 300 * time.Millisecond, // after the move
	} {
		all, from := story(text, false)
		if o, err := Measure(all, from, from+1200*time.Millisecond); err != nil || o.RecoveryTime != want || o.Loss != nil {
			t.Errorf("%s: %+v, %v; want %s", text, o.Measurement, err, want)
		}
	}
}

func TestBehind(t *testing.T) {
	all, _ := story("+++x++", true)
	for position, want := range map[uint64]time.Duration{1040: 1, 1039: 101, 1020: 301, 0: 501} {
		if lag, ok := ReplicaLag(all, 1, position, 6*FastInterval); !ok || lag != want*time.Millisecond {
			t.Errorf("at %d: %s", position, lag)
		}
	}
}

// A site that is cut off from the witnesses goes on serving its own clients until it is off, here at 5 s.
func TestRecoveryPointOfAFailover(t *testing.T) {
	for text, want := range map[string]string{
		"++++++|xx0+++++": "wait data loss at least 0.00 s, at most 4.40 s (",
		"++++++|xx2+++++": "wait data loss at least 0.20 s, at most 4.60 s (",
		"++|xx9+++++":     "wait data loss at least 0.10 s (the",
		"ssssss|xx0+++++": "yes data loss 0.00 s (",
	} {
		all, from := story(text, true)
		o, _ := Measure(all, from, from)
		o.bound(5 * time.Second)
		f := o.CheckObjectives(recovery.Objectives{RPO: new(time.Second)})[0]
		if !strings.HasPrefix(f.Verdict+" "+f.Text, want) || strings.Contains(o.Describe(), "No acknowledged write was lost") != (f.Verdict == "yes") {
			t.Errorf("%s: %v; %s", text, f, o.Describe())
		}
	}
}

func TestWhatWasNotSeen(t *testing.T) {
	for text, want := range map[string]string{
		"++++++|+.........?0+++++":     "900ms false", // it hung
		"++++++|+.........?....0+++++": "100ms false", // and so did the next: a pooler has paused
		"++++++|+++++++":               "100ms true",
	} {
		all, from := story(text, true)
		if o, err := Measure(all, from, from); err != nil || fmt.Sprint(o.Resolution, o.Unnoticed) != want {
			t.Errorf("%s: %+v, %v", text, o, err)
		}
	}
}
