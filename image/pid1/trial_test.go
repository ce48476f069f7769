//go:build linux

package pid1

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestTrialEnds: a version whose witness runs and never becomes well has its time, and then
// the machine starts again, with the version before it.
func TestTrialEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCard(t, "1.0.0")
		if err := c.runs("1.0.0").stage("1.0.0", "1.1.0", text(string(system("1.1.0")))); err != nil {
			t.Fatal(err)
		}
		young := c.runs("1.1.0")
		g := &guard{boot: time.Now(), loader: young}
		ctx, restart := context.WithTimeout(t.Context(), 2*trialTime)
		defer restart()
		g.runs()
		g.trial(ctx, young.trial(), restart)
		if past := time.Since(g.boot); past < trialTime || past > trialTime+2*time.Second {
			t.Errorf("the machine starts again after %s", past)
		}
		if ctx.Err() == nil || !g.onTrial() || c.starts(t, false) != "1.0.0" {
			t.Errorf("on trial: %t; the next start brings %s, %v", g.onTrial(), c.starts(t, false), ctx.Err())
		}
	})
}
