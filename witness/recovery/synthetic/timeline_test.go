package synthetic

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestTimeline(t *testing.T) {
	var line timeline
	for _, a := range []struct {
		started, ended time.Duration // These are in seconds.
		result         Result
		isSetupError   bool
	}{
		{0, 0, Failed, false}, // A client that has never succeeded observes nothing.
		{1, 1, Confirmed, false},
		{2, 2, Confirmed, false},
		{2, 4, InDoubt, false},
		{4, 5, Confirmed, false},
		{6, 6, Confirmed, false},
		{7, 9, Confirmed, false}, // The write stalled.
		{10, 10, Confirmed, false},
		{20, 20, Confirmed, false}, // The witness was paused.
		{21, 21, Confirmed, false},
		{22, 22, Failed, true}, // The password was changed.
		{23, 23, Failed, false},
		{24, 24, Confirmed, false},
	} {
		attempt := Attempt{
			Started: a.started * time.Second, Ended: a.ended * time.Second, Interval: time.Second, Result: a.result,
		}
		line.addAttempt(attempt, time.Second, a.isSetupError)
	}
	format := func(now time.Duration) (text string) {
		for _, s := range line.spansUntil(now, time.Second) {
			text += fmt.Sprintf("%d-%d", s.From/1000, s.To/1000)
			if s.Down {
				text += fmt.Sprint(" down ±", s.Resolution/1000)
			}
			text += ", "
		}
		return text
	}
	const recorded = "1-2, 2-5 down ±2, 5-6, 6-9 down ±1, 9-10, 20-21, "
	must.Equal(t, format(25*time.Second), recorded+"24-25, ")
	must.Equal(t, format(30*time.Second), recorded)
	line.isRunning = true
	must.Equal(t, format(30*time.Second), recorded+"24-30 down ±1, ")
}
