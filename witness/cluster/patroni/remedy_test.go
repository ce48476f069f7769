package patroni_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

func newDemoLog(t *testing.T) *memlog.Log {
	l := memlog.NewBootstrapped(t)
	l.SetUpPatroni(t, "")
	return l
}

func editDemoSpec(l *memlog.Log, edit func(*cluster.ClusterSpec)) {
	cfg := l.Config()
	edit(&cfg.Clusters[0])
	l.MustApply(witness.Configure{Config: cfg})
}

func formatNextSteps(l *memlog.Log) string {
	return health.FormatSteps(l.View().Clusters().Remediation("demo").NextSteps)
}

func observeEverywhere(l *memlog.Log, item host.Observation) {
	for _, name := range l.View().Voters {
		l.MustApply(host.Observe{Witness: name, Items: []host.Observation{item}})
	}
}

func TestPowerOnAdviceWarnsAboutUnreplicatedWrites(t *testing.T) {
	l := fencePrimary(t, true)
	editDemoSpec(l, func(spec *cluster.ClusterSpec) { spec.PowerOn = cluster.PowerOnManual })
	l.MustApply(memlog.PutDemoKey("leader", "pg2", 2))
	must.Contain(t, formatNextSteps(l), "witnessctl fence on h1", "pg1 can lose its unreplicated writes")
}

func TestAdviceForAnUnreachableMember(t *testing.T) {
	for name, test := range map[string]struct {
		detail, want string
		isBMCDown    bool
	}{
		"ports are closed": {detail: "3 probes failed: connection refused", want: "systemctl restart patroni"},
		"host hangs":       {detail: "no response for 2s: timeout", want: "witnessctl fence reboot h3"},
		"BMC is down too":  {detail: "no response for 2s: timeout", want: "Check its power", isBMCDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newDemoLog(t)
			l.ExpireLease(t, 3)
			bmc := host.Observation{Host: "h3", Kind: host.SignalFence, Device: "bmc", Down: test.isBMCDown}
			observeEverywhere(l, bmc)
			observeEverywhere(l, host.Observation{Host: "h3", Kind: host.SignalReach, Down: true, Detail: test.detail})
			steps := formatNextSteps(l)
			must.Contain(t, steps, test.want)
			for _, command := range []string{"restart patroni", "fence reboot"} {
				must.Equal(t, strings.Contains(steps, command), strings.Contains(test.want, command), steps)
			}
		})
	}
}

func TestAdviceKnowsThatSynchronousReplicationIsOn(t *testing.T) {
	l := newDemoLog(t)
	editDemoSpec(l, adopt.FailoverManual.Apply)
	l.MustApply(memlog.PutDemoKey("config", `{"synchronous_mode":true}`, 0))
	builder := cluster.RemediationBuilder{State: l.View().Clusters().State, Cluster: l.DemoCluster()}
	builder.AddConfirmOffStep("h1")
	must.Contain(t, health.FormatSteps(builder.NextSteps), "is already on", "accepted_evidence")
	steps := cluster.EvidenceNextSteps(builder.State.Evidence(builder.Cluster))
	must.Contain(t, steps[0].Text, "is already on", "accepted_evidence")
}

func TestWatchdogAdviceStartsWithTheDevice(t *testing.T) {
	l := newDemoLog(t)
	watchdog, _ := l.State().EvidenceOf(l.DemoCluster(), host.EvidenceSelfFenced)
	must.Contain(t, watchdog.Reason, "has no watchdog settings")
	must.Contain(t, watchdog.NextSteps[0].Text, "only on hosts that have a watchdog device")
}

func TestUnconfirmedFencingHasAFindingForItsRule(t *testing.T) {
	l := newDemoLog(t)
	l.ExpireLease(t, 1)
	l.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
	l.MustApply(cluster.ActionResult{Action: l.State().PendingActions()[0].ID, Outcome: cluster.OutcomeUnknown})
	verdict := witness.Evaluate(l.View(), "demo")
	must.Equal(t, verdict.DecisiveRule, "fence.unconfirmed")
	must.Equal(t, verdict.Findings[len(verdict.Findings)-1].Rule, verdict.DecisiveRule)
}

func TestPromotionWithoutAZoneDoesNotMentionDNS(t *testing.T) {
	l := fencePrimary(t, true)
	l.MustApply(memlog.PutDemoKey("leader", "pg2", 2))
	text := l.DemoCluster().Transitions[0].Phase("promoted").Text.String()
	must.Equal(t, text, "pg2 became the primary of demo (epoch 2)")
}
