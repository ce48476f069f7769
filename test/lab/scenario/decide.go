package scenario

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// View is what the leader sees now.
func (sc *Scenario) View() witness.View {
	sc.presence.Now = sc.Now()
	return witness.View{State: sc.State(), Presence: sc.presence}
}

// inObserve: `observe w1 reach h1 down`.
func inObserve(sc *Scenario, in input) {
	o := host.Observation{Kind: in.at(1), Host: in.at(2), Down: in.at(3) == "down", Detail: in.get("detail", "timeout"), Device: in.get("device", ""), FollowsHost: in.at(3) == "follows", ObservedAt: entry.Time(sc.duration(in.get("seen", "0s")))}
	if o.Kind == host.SignalRenewal {
		o.Cluster, o.Host = o.Host, ""
	}
	sc.apply(host.Observe{Witness: in.at(0), Items: []host.Observation{o}})
}

// inRequest gives an order; with `age=2s` one that came to a witness so long ago, and has a deadline.
func inRequest(sc *Scenario, in input) {
	cmd := cluster.RequestCmd{Request: sc.request(in)}
	if age := in.get("age", ""); age != "" {
		cmd.ArrivedAt = sc.Now().Add(sc.State().Leaderless).Add(-sc.duration(age))
	}
	sc.apply(cmd)
}

// newest returns the last request of somebody, anna without `by=`.
func (sc *Scenario) newest(in input) (last *cluster.Request) {
	for _, r := range sc.State().Requests() {
		if r.By == in.get("by", "anna") {
			last = r
		}
	}
	return last
}

func inCancel(sc *Scenario, in input) {
	r := sc.newest(in)
	sc.apply(cluster.CancelRequest{Request: r.ID, By: r.By, Reason: "a mistake"})
}

func inBegin(sc *Scenario, in input) { sc.apply(cluster.StartAction{Action: sc.newest(in).Action}) }

func inEffect(sc *Scenario, in input) {
	r := sc.newest(in)
	sc.say("%s, effect %s", r.Status, r.Effect())
}

func (sc *Scenario) request(in input) cluster.Request {
	r := cluster.Request{
		Kind: in.at(0), To: in.get("to", ""), By: in.get("by", "anna"), Reason: in.get("reason", "planned work"), IdempotencyKey: in.get("key", ""),
		Requester: in.get("requester", ""), Timeout: sc.duration(in.get("timeout", "0s")), Override: in.list("override"),
	}
	if r.Kind == cluster.RequestSwitchover {
		r.Cluster = in.at(1)
	} else {
		r.Host = in.at(1)
	}
	return r
}

// inApprove is the word of a second person on the request that waits for it.
func inApprove(sc *Scenario, in input) {
	id := uint64(0)
	for n, r := range sc.State().Requests() {
		if r.Status == cluster.StatusAwaitingApproval || id == 0 {
			id = n
		}
	}
	sc.apply(cluster.Approve{Request: id, By: in.get("by", "bert"), Reason: in.get("reason", "looked at it"), Deny: in.get("deny", "") == "yes"})
}

// inPreview is a dry run: it shows the rules and changes nothing.
func inPreview(sc *Scenario, in input) {
	before := sc.State().Hash()
	ver, err := witness.PreviewRequest(sc.View(), sc.request(in))
	if err != nil {
		sc.say("error %s: %s", err.Code, err.Error())
		return
	}
	sc.sayVerdict(ver)
	if sc.State().Hash() != before {
		sc.T.Error("a preview changes the state")
	}
}

// inReady shows who could power a host off, and how long that usually takes.
func inReady(sc *Scenario, in input) {
	for _, name := range sc.presence.Voters {
		ready, level := sc.State().FenceReadiness(in.at(0), name)
		sc.say("%s: %s, level %d", name, ready, level)
	}
	sc.say("takes %s", sc.State().Host(in.at(0)).MedianPowerOffTime())
}

// inDecide shows what the leader decides now and puts it into the log; with
// `decide hold` it is kept back for a later `propose`.
func inDecide(sc *Scenario, in input) {
	p := witness.Decide(sc.View())
	if p == nil {
		sc.say("decides nothing")
		return
	}
	sc.say("decides [%s] %s", p.Rule, p.Reason)
	for _, a := range p.Actions {
		sc.say("  action %s", strings.TrimSpace(fmt.Sprintf("%s %s%s %s", a.Kind, a.Host, a.To, a.Executor)))
	}
	if in.at(0) == "hold" {
		sc.saved = p
		return
	}
	sc.propose(p)
}

func (sc *Scenario) propose(p *cluster.Decision) { sc.apply(cluster.DecisionCmd{Decision: *p}) }

// inPlan puts a hand-made plan into the log, given as JSON; an epoch or parent
// that is left out is filled in.
func inPlan(sc *Scenario, in input) {
	p := bodyAs[cluster.Decision](sc, in)
	if c := sc.State().Cluster(p.Cluster); c != nil && p.ClusterVersion == 0 {
		p.ClusterVersion, p.Epoch = c.Version, c.Epoch
	}
	sc.propose(p)
}

func (sc *Scenario) sayVerdict(ver cluster.Verdict) {
	for _, f := range ver.Findings {
		sc.say("  %-4s %s: %s", f.Verdict, f.Rule, f.Text)
	}
	sc.say("[%s] %s", ver.DecisiveRule, ver.Summary)
}

// inHealth shows how protected a cluster is: `health pg`.
func inHealth(sc *Scenario, in input) { sc.sayHealth(sc.View().Health(in.at(0))) }

// inHeadline shows the worst of all.
func inHeadline(sc *Scenario, _ input) {
	v, all := sc.View(), []health.Health(nil)
	for name := range sc.State().Clusters() {
		all = append(all, v.Health(name))
	}
	sc.sayHealth(health.Overall(v.WitnessHealth(), all))
}

func (sc *Scenario) sayHealth(h health.Health) {
	sc.say("%s (%s): %s", strings.ToUpper(string(h.Status)), h.Cause, h.Reason)
	for i := range h.NextSteps {
		sc.say("  do: %s", strings.TrimSpace(h.NextSteps[i].Text+" "+h.NextSteps[i].FormatCommand()))
	}
}

// inFinished reports how the pending action on a host ended.
func inFinished(sc *Scenario, in input) {
	id := in.get("action", "")
	for _, a := range sc.State().PendingActions() {
		if a.Host == in.at(0) && id == "" {
			id = a.ID
		}
	}
	ended := id == ""
	for _, a := range sc.State().Actions() { // or the last one that has ended
		if a.Host == in.at(0) && ended {
			id = a.ID
		}
	}
	var paths []host.Observation
	if d := in.get("path", ""); d != "" {
		down := in.at(1) != string(cluster.OutcomeConfirmed)
		paths = []host.Observation{{Host: in.at(0), Kind: host.SignalFence, Device: d, Down: down, FromAttempt: true, Detail: in.get("reason", "")}}
	}
	sc.apply(cluster.ActionResult{
		Paths: paths, Action: id, Executor: in.get("by", "w1"), Outcome: cluster.Outcome(in.at(1)), EvidenceKind: host.Evidence(in.at(2)), Reason: in.get("reason", "the BMC says so"),
		Deferred: in.get("deferred", "") != "",
	})
}

// inRun shows the last run of a cluster.
func inRun(sc *Scenario, in input) {
	var runs []*cluster.Transition
	if c := sc.State().Cluster(in.at(0)); c != nil {
		runs = c.Transitions
	} else if old := sc.State().RemovedCluster(in.at(0)); old != nil {
		sc.say("taken away by %s at epoch %d", old.By, old.Epoch)
		runs = old.Transitions
	}
	if len(runs) == 0 {
		sc.say("no run yet")
		return
	}
	r := runs[len(runs)-1]
	sc.say("%s from %q to %q, epoch %d to %d, %s", r.Kind, r.From, r.To, r.Epoch, r.NewEpoch, r.State)
	for _, p := range r.Phases {
		within := ""
		if p.Uncertainty != 0 {
			within = fmt.Sprintf(", within %s", p.Uncertainty)
		}
		sc.say("  %6s %s%s", p.At, p.Name, within)
	}
	if length, within, ok := r.Outage(); ok {
		sc.say("  no writes for %s, or up to %s less", length, within)
	}
	if r.Blackout {
		sc.say("  all witnesses were off meanwhile")
	}
}

// inTestDevices marks every fence device as tested, as `witnessctl cluster test-fencing` does.
func inTestDevices(sc *Scenario, _ input) { sc.Must(memlog.MarkDevicesTested(sc.State())) }
