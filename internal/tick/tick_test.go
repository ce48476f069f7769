package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestJobsShareTheirWakeUps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(130 * time.Millisecond)
		ticker := NewTicker(time.Second)
		for range 3 {
			for range 5 {
				time.Sleep(17 * time.Millisecond) // The work of a job must not shift its phase.
				Sleep(t.Context(), 200*time.Millisecond)
			}
			woke := time.Now()
			if ticked := <-ticker.C; !ticked.Equal(woke) {
				t.Fatalf("the ticker fired at %s, but the loop woke at %s", ticked, woke)
			}
		}
		ticker.Stop()
		time.Sleep(time.Minute)
		if len(ticker.C) > 0 {
			t.Error("a stopped ticker fired")
		}
	})
}
