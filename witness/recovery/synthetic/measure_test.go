package synthetic

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/recovery"
)

// parseAttempts builds attempts from a text in which each character takes 100 ms:
//
//   - "+" is a confirmed write, and "s" is one with a synchronous standby.
//   - "w" is committed with the warning that it was not replicated.
//   - "x" fails.
//   - "?" gets no response and is not committed. "!" gets no response and is committed.
//   - "." is time in which the next attempt hangs.
//
// A digit is a promotion that loses that many writes, and "|" is where the primary change begins.
// These two take no time. If writes is false, the client only connects.
func parseAttempts(text string, writes bool) (all []Attempt, from time.Duration) {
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
		now += FastInterval
		if r == '.' {
			continue
		}
		a := Attempt{
			Started:  began + FastInterval - time.Millisecond,
			Ended:    now,
			Interval: FastInterval,
			Sync:     r == 's' || r == 'w',
		}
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
		{"++++++|+!xx1+++++", "400ms lost 0 in 0s doubt 1 sync 0"},     // Only an unacknowledged write is lost.
		{"++++++|+!xx0+++++", "400ms lost 0 in 0s doubt 0 sync 0"},     // The unacknowledged write survives.
		{"++++++!+|+xx4+++++", "600ms lost 3 in 400ms doubt 1 sync 0"}, // One of the lost writes is in doubt.
		{"++|+xx9+++++", "300ms lost 9 in 200ms doubt 0 sync 0"},       // More is lost than was recorded.
		// A write with a warning is not a success, but can be lost.
		{"+++sss|wwx3+++++", "400ms lost 3 in 300ms doubt 0 sync 1"},
		{"++++++|....................0++++++", "2.1s lost 0 in 0s doubt 0 sync 0"}, // A pooler has paused.
		{"++++++|xx++x2+xx+++++", "900ms lost 2 in 400ms doubt 0 sync 0"},          // Writes succeed only briefly.
		// There are other outages before and after.
		{"+xxxxxxxx+++++|x0+++++xxxxxx+++++", "200ms lost 0 in 0s doubt 0 sync 0"},
		// An earlier primary change has lost writes.
		{"++++++xx5++++++|+xxx0+++++", "400ms lost 0 in 0s doubt 0 sync 0"},
		{"++++++|xx0++++", ErrNotSteady.Error()},
		{"++++++|xx0++++x+", ErrNotSteady.Error()},
		{"xx|xx0++++++", ErrNoPriorWrite.Error()},
	} {
		all, from := parseAttempts(c.story, true)
		o, err := Measure(all, from, from)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(o.RecoveryTime, " lost ",
				o.Loss.Transactions, " in ", o.Loss.Time, " doubt ", o.Loss.InDoubt, " sync ", o.LostSynchronous)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.story, got, c.want)
		}
	}
}

func TestMeasureWithoutData(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"+xxxxxxx+++++|++x++++++xxx+++++": 400 * time.Millisecond,
		"++++++|+....+++++xx+++++":        300 * time.Millisecond, // A slow write is not an outage.
		"++++++|++++++++++++++++++":       FastInterval,
		// The longer outage comes after the change.
		"++++++|+xx++++++++++++++xxxxxx++++++": 300 * time.Millisecond,
	} {
		all, from := parseAttempts(text, false)
		if o, err := Measure(all, from, from+1200*time.Millisecond); err != nil || o.RecoveryTime != want ||
			o.Loss != nil {
			t.Errorf("%s: %+v, %v; want %s", text, o.Measurement, err, want)
		}
	}
}

func TestReplicaLag(t *testing.T) {
	all, _ := parseAttempts("+++x++", true)
	for position, want := range map[uint64]time.Duration{1040: 1, 1039: 101, 1020: 301, 0: 501} {
		if lag, ok := ReplicaLag(all, 1, position, 6*FastInterval); !ok || lag != want*time.Millisecond {
			t.Errorf("at %d: %s", position, lag)
		}
	}
}

// A site that is cut off from the witnesses keeps serving its own clients until it is powered off,
// here at 5 s.
func TestRecoveryPointOfAFailover(t *testing.T) {
	for text, want := range map[string]string{
		"++++++|xx0+++++": "wait data loss at least 0.00 s, at most 4.40 s (",
		"++++++|xx2+++++": "wait data loss at least 0.20 s, at most 4.60 s (",
		"++|xx9+++++":     "wait data loss at least 0.10 s (the",
		"ssssss|xx0+++++": "yes data loss 0.00 s (",
	} {
		all, from := parseAttempts(text, true)
		o, _ := Measure(all, from, from)
		o.setLossBounds(5 * time.Second)
		f := o.CheckObjectives(recovery.Objectives{RPO: new(time.Second)})[0]
		claimsNoLoss := strings.Contains(o.Describe(), "No acknowledged write was lost")
		if !strings.HasPrefix(f.Verdict+" "+f.Text, want) || claimsNoLoss != (f.Verdict == "yes") {
			t.Errorf("%s: %v; %s", text, f, o.Describe())
		}
	}
}

func TestResolutionAndUnnoticedOutages(t *testing.T) {
	for text, want := range map[string]string{
		"++++++|+.........?0+++++": "900ms false", // One attempt hung.
		// The next attempt hung too, because a pooler had paused.
		"++++++|+.........?....0+++++": "100ms false",
		"++++++|+++++++":               "100ms true",
	} {
		all, from := parseAttempts(text, true)
		if o, err := Measure(all, from, from); err != nil || fmt.Sprint(o.Resolution, o.Unnoticed) != want {
			t.Errorf("%s: %+v, %v", text, o, err)
		}
	}
}
