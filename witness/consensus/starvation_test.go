package consensus

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestOnlyFrequentStallsAreStarvation(t *testing.T) {
	for name, test := range map[string]struct {
		delay, interval time.Duration
		want            bool
	}{
		"a CPU quota is reached in every period": {90 * time.Millisecond, 100 * time.Millisecond, false},
		"a short stall in every second":          {250 * time.Millisecond, time.Second, false},
		"a long pause now and then":              {10 * time.Second, time.Minute, false},
		"stalls for half of the time":            {250 * time.Millisecond, 500 * time.Millisecond, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d starvationDetector
			warnings := 0
			for range 100 {
				time.Sleep(test.interval)
				if d.record(test.delay) {
					warnings++
				}
			}
			must.Equal(t, d.isStarved(), test.want, name)
			must.Equal(t, warnings == 1, test.want, "for exactly one warning: "+name)
			time.Sleep(starvationMemory)
			must.Equal(t, d.isStarved(), false, "after the stalls have ended: "+name)
		})
	}
}

func TestViewShowsStarvedWitnesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		lead := l.awaitUpgraded()
		follower := l.follower()
		for range starvationThreshold / maxStarvingStall {
			follower.recordStall(maxStarvingStall)
		}
		time.Sleep(2 * helloInterval)
		must.Equal(t, fmt.Sprint(lead.View().Starvation), "{["+follower.name+"] }", "with a starved follower")

		time.Sleep(starvationMemory)
		for range starvationThreshold / maxStarvingStall {
			lead.recordStall(maxStarvingStall)
		}
		must.Equal(t, fmt.Sprint(lead.View().Starvation), "{["+lead.name+"] "+lead.name+"}", "with a starved leader")

		time.Sleep(2 * helloInterval)
		l.measureLeaderReplacement(t, l.net.Isolate)
		successor := l.leader()
		must.Equal(t, successor.View().Starvation.Leader, lead.name, "just after the election")
		time.Sleep(starvationMemory)
		must.Equal(t, fmt.Sprint(successor.View().Starvation), "{[] }", "long after the election")
	})
}

// No failover depends on a witness that does not vote.
func TestViewIgnoresAStarvedNonVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, useDefaultTimeouts, abc...)
		l.awaitUpgraded()
		newcomer := l.start("d")
		for range starvationThreshold / maxStarvingStall {
			newcomer.recordStall(maxStarvingStall)
		}
		must.Equal(t, newcomer.starvation.isStarved(), true)
		must.Equal(t, newcomer.View().Starvation.Any(), false)
	})
}
