package fenceagent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// newSBDPair returns a pair that has lost n1, whose SBD watchdog was armed. The BMCs work, but the
// test has to run the leader itself.
func newSBDPair(t *testing.T) *pair {
	p := newPair(t)
	p.stopLeader()
	p.bmcFailuresLeft.Store(0)
	runOn(t, "n1", nodeWith(t, nil))
	must.Contain(t, p.startAgent("action=monitor\ncluster=pair")(), "exit 0")
	p.loseNode1()
	runOn(t, "n2", nodeWith(t, nil))
	return p
}

// decide commits the leader's next decision, but does not execute its actions.
func (w *fixture) decide() {
	w.t.Helper()
	decision := witness.Decide(w.mem.View())
	if decision == nil {
		w.t.Fatal("the leader has nothing to decide")
	}
	w.mem.Do(w.t, cluster.DecisionCmd{Decision: *decision})
}

// acceptPowerOff waits for the agent's request, and returns the ID of the resulting action.
func (w *fixture) acceptPowerOff() string {
	w.t.Helper()
	w.waitUntil("a request", func() bool { return w.countRequests(cluster.RequestFenceOff) > 0 })
	w.decide()
	return w.mem.State().PendingPowerOff("n1").ID
}

func (w *fixture) passTime(d time.Duration) {
	w.mem.Advance(d)
	w.mem.Do(w.t, entry.Noop{})
}

// TestSelfFencingDuringPowerOff checks that a reboot does not leave the node off if the witnesses
// accept SBD as evidence while the power-off is in progress. Pacemaker must not have to wait for the
// power-off either.
func TestSelfFencingDuringPowerOff(t *testing.T) {
	for _, c := range []struct {
		name, action  string
		isCommandSent bool
		isSecondCall  bool
		wantPowerOffs int64
		wantOff       bool
	}{
		{name: "before the command", action: "reboot"},
		{name: "after the command", action: "reboot", isCommandSent: true, wantPowerOffs: 1},
		{name: "before the command of an earlier call", action: "reboot", isSecondCall: true},
		{
			name:   "after the command of an earlier call",
			action: "reboot", isCommandSent: true, isSecondCall: true, wantPowerOffs: 1,
		},
		{name: "action off", action: "off", isCommandSent: true, wantPowerOffs: 1, wantOff: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newSBDPair(t)
			input := "plug=n1\naction=" + c.action
			// The request is made shortly before SBD counts, so that it does not expire.
			p.passTime(selfFencingTimeLeft(p) - time.Second)
			firstInput := input
			if c.isSecondCall {
				firstInput += "\ntimeout=2"
			}
			wait := p.startAgent(firstInput)
			action := p.acceptPowerOff()
			if c.isCommandSent {
				p.mem.Do(t, cluster.StartAction{Action: action})
			}
			if c.isSecondCall {
				must.Contain(t, wait(), "exit 1")
			}
			p.passTime(2 * time.Second)
			p.decide()
			if c.isSecondCall {
				wait = p.startAgent(input)
			}
			must.Contain(t, wait(), "exit 0", "Its SBD watchdog has had enough time to reset it")

			p.runLeader()
			if got := p.powerOffs.Load(); got != c.wantPowerOffs {
				t.Errorf("got %d power-offs, want %d", got, c.wantPowerOffs)
			}
			if isOff := p.mem.State().Host("n1").Fenced; isOff != c.wantOff {
				t.Errorf("the node is off: %t, want %t", isOff, c.wantOff)
			}
		})
	}
}

// selfFencingTimeLeft returns the time after which the leader would decide that SBD has reset n1.
func selfFencingTimeLeft(p *pair) time.Duration {
	view := p.mem.View()
	start := view.Now
	for left := time.Second; left < time.Hour; left += time.Second {
		if view.Now = start.Add(left); witness.Decide(view) != nil {
			return left
		}
	}
	p.t.Fatal("SBD is never accepted as evidence")
	return 0
}

// TestHungSubmissionDoesNotBlockSelfFencing checks that the agent accepts SBD as evidence even if the
// witness never responds to its fencing request.
func TestHungSubmissionDoesNotBlockSelfFencing(t *testing.T) {
	p := newSBDPair(t)
	var submissions atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			p.server.Config.Handler.ServeHTTP(w, r)
			return
		}
		submissions.Add(1)
		_, _ = io.Copy(io.Discard, r.Body) // The server notices a closed connection only after this.
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	exitCode := make(chan int, 1)
	go func() {
		code, _, _ := runWithInput(t, "action=reboot\nplug=n1\nurl="+server.URL)
		exitCode <- code
	}()
	p.waitUntil("a submission", func() bool { return submissions.Load() > 0 })
	p.passTime(time.Minute)
	p.decide()
	if code := <-exitCode; code != exitOK || submissions.Load() > 2 {
		t.Errorf("got exit code %d after %d submissions, want success without further retries",
			code, submissions.Load())
	}
}
