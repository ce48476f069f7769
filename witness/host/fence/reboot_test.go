package fence

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
)

// crashingExecutor simulates a witness that crashes just before or after it executes an action. The
// action may have taken effect without being reported.
type crashingExecutor struct {
	leader.Executor
	// before and after select the action at which the witness crashes.
	before, after func(*cluster.Action) bool
	dead          chan struct{}
}

func (d *crashingExecutor) Execute(
	ctx context.Context, s *witness.State, a *cluster.Action, begin func() error,
) cluster.ActionResult {
	if d.before != nil && d.before(a) {
		close(d.dead)
		<-ctx.Done()
	}
	result := d.Executor.Execute(ctx, s, a, begin)
	if d.after != nil && d.after(a) {
		close(d.dead)
		<-ctx.Done()
	}
	return result
}

func isOff(a *cluster.Action) bool { return a.Kind == cluster.ActionFenceOff }
func isOn(a *cluster.Action) bool  { return a.Kind == cluster.ActionFenceOn }

// TestRebootSurvivesItsExecutor checks that a reboot completes wherever its executor crashes, and
// that the host is never powered on before its power-off is in the Raft log.
func TestRebootSurvivesItsExecutor(t *testing.T) {
	for name, d := range map[string]*crashingExecutor{
		"before off":             {before: isOff},
		"between off and report": {after: isOff},
		"between off and on":     {before: isOn},
		"between on and report":  {after: isOn},
	} {
		for _, assigned := range []bool{false, true} {
			t.Run(name+map[bool]string{true: ", assigned"}[assigned], func(t *testing.T) {
				memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) { rebootWithCrash(t, c, *d, assigned) })
			})
		}
	}
}

// rebootWithCrash requests a reboot of h3, crashes its executor, and checks that w3 completes the
// reboot.
func rebootWithCrash(t *testing.T, c *memlog.Node, d crashingExecutor, assigned bool) {
	c.SetAlive("w1", "w2", "w3")
	machine := &bmc{state: fencing.PowerOn}
	crashing := "w1"
	if assigned { // The leader w1 cannot reach the BMC, but w2 and w3 can.
		crashing = "w2"
		c.Must(t,
			host.Observe{
				Witness: "w1",
				Items:   []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc", Down: true}},
			},
			host.Observe{Witness: "w2", Items: []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc"}}},
			host.Observe{Witness: "w3", Items: []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc"}}})
		startLeaderLoop(t, c, newFencer(&bmc{fault: "no way to the BMC", permanent: true}))
	}
	d.Executor, d.dead = newFencer(machine), make(chan struct{})
	kill := startLeaderLoop(t, c.Witness(crashing), &d)
	startLeaderLoop(t, c.Witness("w3"), newFencer(machine))
	go checkOffLoggedBeforeOn(t, c, machine)
	c.Must(t, cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestReboot, Host: "h3", By: "anna", Reason: "hangs"},
	})
	<-d.dead
	kill()
	if assigned {
		c.SetAlive("w1", "w3")
	} else {
		c.SetAlive("w3")
		c.SetLeader("w3")
	}
	time.Sleep(5 * time.Minute)
	for _, r := range c.State().Requests() {
		if r.Status != cluster.StatusDone || r.PowerOffAction == "" {
			t.Errorf("%s: the request ended as %+v", crashing, r)
		}
	}
	if got := machine.receivedCommands(); got != "off on" {
		t.Errorf("the machine got %q", got)
	}
	if c.State().Host("h3").Fenced {
		t.Error("the machine is on, and still called fenced")
	}
}

// checkOffLoggedBeforeOn waits until the machine is powered on again, and checks that the Raft log
// contains the confirmed power-off by then.
func checkOffLoggedBeforeOn(t *testing.T, c *memlog.Node, machine *bmc) {
	for range 3000 {
		if machine.receivedCommands() == "off on" {
			proven := false
			for _, a := range c.State().Actions() {
				proven = proven || a.Kind == cluster.ActionFenceOff && a.Outcome == cluster.OutcomeConfirmed
			}
			if !proven {
				t.Error("the machine was switched on before its off was an entry")
			}
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
