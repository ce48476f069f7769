package pairs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

// checkInterval is a little longer than the time between two checks of an agent.
const checkInterval = 1200 * time.Millisecond

// runRound performs an administrative task, injects a random fault, repairs the pair, and checks
// the result against the witnesses' forecast.
func (c *campaign) runRound(t testing.TB) outcome {
	o := outcome{fault: c.faults.next(c.rng), fencing: c.fencing}
	if len(c.tasks.all) > 0 {
		task := c.tasks.next(c.rng)
		o.task = task.Name
		c.runTask(t, task)
	}
	primary := c.Heal(t)
	victim := primary
	if c.rng.IntN(4) == 0 && !o.fault.PrimaryOnly {
		victim = primary.Peer
	}
	o.primary = primary.Name
	o.victim = victim.Name
	o.brief = c.rng.IntN(4) == 0 && !o.fault.Planned
	t.Logf("%s fault %s on %s; %s is primary; brief: %t", formatNow(), o.fault.Name, o.victim, o.primary, o.brief)

	c.injectFault(t, &o, primary, victim)
	loss := c.CheckInvariants(t)
	o.lost = len(loss.Acked)
	o.poweredOff = c.takePowerOffs()
	for _, event := range c.events {
		during := event.Epoch > o.epoch && !event.Time.After(o.ended)
		if event.Kind == "promoted" && during && event.Host == primary.Peer.Host.Name() {
			o.successor = primary.Peer.Name
		}
	}
	t.Logf("%s   forecast: %s %v in %.1f s; outcome: new primary %q, outage %.1f s, %d acknowledged rows lost %q",
		formatNow(), o.forecast.Outcome, o.forecast.Candidates, o.forecast.Seconds,
		o.successor, c.Client.LongestOutage(o.began).Seconds(), o.lost, loss.Reported)
	for _, violation := range o.findViolations() {
		t.Errorf("%s on %s: %s\nThe forecast was: %s", o.fault.Name, o.victim, violation, o.forecast.Summary)
	}
	return o
}

// waitView returns the cluster's status. It waits for a quorum of the witnesses, because a fault
// may have started an election.
func (c *campaign) waitView(t testing.TB) View {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout/4, "the state of the cluster", c.View)
}

func formatNow() string { return time.Now().Format("15:04:05.000") }

// runTask performs an administrative task, and ends the test if the task has moved the primary,
// lost a write or caused a power-off.
func (c *campaign) runTask(t testing.TB, task Task) {
	primary := c.Heal(t)
	before := c.waitView(t)
	t.Logf("%s task %s; %s is primary", formatNow(), task.Name, primary.Name)
	task.Run(t, c.Pair, primary, c.rng)
	lab.Sleep(t, checkInterval) // The agents must see the result of the task before the fault.
	if loss := c.CheckInvariants(t); len(loss.Acked) > 0 {
		t.Errorf("%s has lost acknowledged rows: %v", task.Name, loss.Acked)
	}
	for _, event := range c.events {
		isExpected := task.restartsPrimary && event.Host == primary.Host.Name()
		if event.Kind == "promoted" && event.Epoch > before.Epoch && !isExpected {
			t.Errorf("%s has caused a promotion: %s", task.Name, event.Text)
		}
	}
	if members := c.takePowerOffs(); len(members) > 0 {
		t.Errorf("the hosts of %v were powered off during %s", members, task.Name)
	}
	if t.Failed() {
		t.FailNow()
	}
}

// injectFault records the forecast in o, starts the fault, and records how the pair behaves until
// it is time to end the fault.
func (c *campaign) injectFault(t testing.TB, o *outcome, primary, victim *Member) {
	// The fault starts at a random moment between two lease renewals.
	lab.Sleep(t, time.Duration(c.rng.Int64N(int64(c.TTL/3))))
	duration := time.Duration(c.rng.Int64N(int64(c.TTL * 3 / 2)))
	if o.fault.Prepare != nil {
		o.fault.Prepare(t, c.Pair, victim)
	}
	o.epoch = c.waitView(t).Epoch
	o.forecast = c.waitForecast(t, o.fault)
	bystander := c.Service.PID(victim.Peer)
	o.began = time.Now()
	o.fault.Inject(t, c.Pair, victim, c.rng)
	injected := time.Now()

	switch {
	case o.brief:
		lab.Sleep(t, duration)
	case !o.losesPrimary():
		// By then the lease would have expired, had the fault kept the primary from renewing it.
		o.resumed = c.awaitWrite(t, injected.Add(c.TTL*5/4), primary)
	case o.forecast.Outcome == forecast.Automatic:
		o.resumed = c.awaitWrite(t, o.began, primary.Peer)
		lab.Sleep(t, c.TTL/10) // A former primary that is still open gets time to acknowledge a write.
		if o.fault.Scenario != "" {
			o.release = c.waitView(t).Release
			o.victimOff = victim.BMC.Power(t) == "Off"
		}
	default:
		lab.Sleep(t, c.TTL*5/2) // An automatic failover takes at most the ttl and 4 s for self-fencing.
	}
	o.ended = time.Now()
	o.bystanderStopped = !slices.Contains(must.Get(victim.Peer.Host.PIDs())(t), bystander)
}

// awaitWrite reports whether a member acknowledges a write that starts after the given time.
func (c *campaign) awaitWrite(t testing.TB, since time.Time, m *Member) bool {
	err := lab.Poll(t.Context(), lab.DefaultTimeout/2, "a write", func(context.Context) error {
		return c.Client.CheckAckedSince(since, m.Name)
	})
	return err == nil
}

// waitForecast returns what the witnesses predict for a fault, as `witnessctl cluster show` prints
// it. Unless the fault has a Prepare step, the pair is healthy, and the forecast for a host failure
// must be an automatic failover. The function waits for that, because one late renewal changes the
// forecast for a moment.
func (c *campaign) waitForecast(t testing.TB, f Fault) forecast.Scenario {
	return lab.WaitValue(t, lab.DefaultTimeout/4, "a forecast", func(ctx context.Context) (forecast.Scenario, error) {
		var body struct{ Forecast forecast.Forecast }
		if err := c.Witnesses.Get(ctx, "/v1/clusters/"+LeaseName+"/overview?consistent=true", &body); err != nil {
			return forecast.Scenario{}, err
		}
		if f.Prepare == nil && body.Forecast.Outcome != forecast.Failover {
			return forecast.Scenario{}, fmt.Errorf("a healthy pair would not fail over: %s", body.Forecast.Summary)
		}
		for _, s := range body.Forecast.Scenarios {
			if s.ID == f.forecastScenario() && s.Outcome != forecast.Unknown {
				// All witnesses are running, but one that has just restarted still counts as down.
				missesWitness := strings.Contains(s.Summary, "not a quorum")
				return s, lab.ErrorUnless(!missesWitness, s.Summary)
			}
		}
		return forecast.Scenario{}, fmt.Errorf("the outcome of %s is unknown: %+v", f.forecastScenario(), body.Forecast)
	})
}

// takePowerOffs returns the members whose BMC has cut the power since the previous call.
func (c *campaign) takePowerOffs() (members []string) {
	now := time.Now()
	for _, m := range c.Members {
		for _, event := range m.BMC.Events() {
			if event.Event == "off" && event.At.After(c.powerChecked) && !event.At.After(now) {
				members = append(members, m.Name)
			}
		}
	}
	c.powerChecked = now
	return members
}
