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

// dying is an executor whose witness dies at a chosen moment: the deed may be
// done, and nobody hears of it.
type dying struct {
	leader.Executor
	before, after func(*cluster.Action) bool // dies before or after the deed of this action
	dead          chan struct{}
}

func (d *dying) Execute(ctx context.Context, s *witness.State, a *cluster.Action, begin func() error) cluster.ActionResult {
	if d.before != nil && d.before(a) {
		close(d.dead)
		<-ctx.Done()
	}
	f := d.Executor.Execute(ctx, s, a, begin)
	if d.after != nil && d.after(a) {
		close(d.dead)
		<-ctx.Done()
	}
	return f
}

func isOff(a *cluster.Action) bool { return a.Kind == cluster.ActionFenceOff }
func isOn(a *cluster.Action) bool  { return a.Kind == cluster.ActionFenceOn }

// A reboot goes to its end whoever dies on the way, and the machine is never
// switched on before its off is an entry of the log.
func TestRebootSurvivesItsExecutor(t *testing.T) {
	for name, d := range map[string]*dying{
		"before off":             {before: isOff},
		"between off and report": {after: isOff},
		"between off and on":     {before: isOn},
		"between on and report":  {after: isOn},
	} {
		for _, assigned := range []bool{false, true} {
			t.Run(name+map[bool]string{true: ", assigned"}[assigned], func(t *testing.T) {
				memlog.RunInVirtualTime(t, func(t *testing.T, c *memlog.Node) { rebootWith(t, c, *d, assigned) })
			})
		}
	}
}

func rebootWith(t *testing.T, c *memlog.Node, d dying, assigned bool) {
	c.SetAlive("w1", "w2", "w3")
	machine := &bmc{state: fencing.PowerOn}
	mortal := "w1"
	if assigned { // the leader w1 cannot reach the BMC, w2 and w3 can
		mortal = "w2"
		c.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc", Down: true}}},
			host.Observe{Witness: "w2", Items: []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc"}}},
			host.Observe{Witness: "w3", Items: []host.Observation{{Host: "h3", Kind: host.SignalFence, Device: "bmc"}}})
		run(t, c, fencer(&bmc{fault: "no way to the BMC", permanent: true}))
	}
	d.Executor, d.dead = fencer(machine), make(chan struct{})
	kill := run(t, c.Witness(mortal), &d)
	run(t, c.Witness("w3"), fencer(machine))
	go watchOutlet(t, c, machine)
	c.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestReboot, Host: "h3", By: "anna", Reason: "hangs"}})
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
			t.Errorf("%s: the request ended as %+v", mortal, r)
		}
	}
	if got := machine.done(); got != "off on" {
		t.Errorf("the machine got %q", got)
	}
	if c.State().Host("h3").Fenced {
		t.Error("the machine is on, and still called fenced")
	}
}

// watchOutlet: at every moment at which the machine is on again, the log holds
// the proof that it was off.
func watchOutlet(t *testing.T, c *memlog.Node, machine *bmc) {
	for range 3000 {
		if machine.done() == "off on" {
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
