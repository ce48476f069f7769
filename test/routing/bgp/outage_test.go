//go:build integration

package bgp

import (
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestCutBetweenWitnessesAndRouters cuts all sessions for 5 s, twice in a row. The second cut matters
// because both ends of a session wait longer after each failure.
func TestCutBetweenWitnessesAndRouters(t *testing.T) {
	const cut, allowance = 5 * time.Second, 3 * time.Second
	startLongTest(t)
	for name, bgpKeys := range map[string]string{
		"defaults":                 "",
		"shortest hold time":       "hold_time: 3s",
		"without graceful restart": `hold_time: 3s, graceful_restart: "off"`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, options{ttl: 30 * time.Second, bgpKeys: bgpKeys})
			primary := f.Heal(t)
			for range 2 {
				began := time.Now()
				f.network.CutWitnesses(t, f.routers...)
				lab.Sleep(t, cut)
				f.network.Heal(t)
				// A session can still fail after the cut, while TCP waits to retransmit a keepalive.
				lab.Sleep(t, allowance+2*time.Second)
				f.waitFollowed(t, primary)
				for _, c := range f.clients {
					outage := c.LongestOutage(began)
					t.Logf("the client %s could not write for %.1f s", c, outage.Seconds())
					if outage > cut+allowance {
						t.Errorf("the outage of the client %s exceeds %s", c, cut+allowance)
					}
				}
				for _, r := range f.routers {
					r.WaitSessions(t, sessionsPerRouter)
				}
			}
		})
	}
}

// TestGracefulRestart ends all witnesses at once in three ways, and starts them again. The routers must
// not change the route at any time.
func TestGracefulRestart(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, options{ttl: time.Minute})
	primary := f.Heal(t)
	for name, end := range map[string]func(*lab.Node){
		"a crash of all processes": func(w *lab.Node) { w.Host.KillAll(t) },
		"a crash of witnessd":      func(w *lab.Node) { w.Signal(syscall.SIGKILL) },
		"a stop of witnessd":       func(w *lab.Node) { w.Signal(syscall.SIGTERM) },
	} {
		began := time.Now()
		for _, w := range f.Witnesses.Nodes {
			end(w)
		}
		for _, w := range f.Witnesses.Nodes {
			lab.WaitFor(t, lab.DefaultTimeout, w.Name+" to exit", w.Exited)
		}
		for _, r := range f.routers {
			r.WaitSessions(t, 0)
		}
		f.waitFollowed(t, primary)
		f.Witnesses.Start(t, f.Witnesses.Nodes...)
		for _, r := range f.routers {
			r.WaitSessions(t, sessionsPerRouter)
		}
		// A router removes the retained routes when a witness reports the end of its initial update.
		lab.Sleep(t, 2*time.Second)
		f.waitReceived(t, primary.Host, primary.Host, primary.Host)
		for _, r := range f.routers {
			for _, address := range serviceAddresses {
				for _, change := range r.Changes(t, address, began) {
					if len(change.NextHops) == 0 {
						t.Errorf("after %s, %s lost the route to %s at %s", name, r, address, change.At)
					}
				}
			}
		}
		f.Heal(t)
	}
	f.switchTo(t, primary.Peer)
	f.waitFollowed(t, primary.Peer)
}
