package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

// simulateLag lets a Patroni primary and standby report their positions for half an hour, each at
// its own moment of a 10 s loop. It returns the seconds at which the kind of finding changed.
func simulateLag(t *testing.T, l lagLimits, primary, standby func(second int64) int64) string {
	log := memlog.NewBootstrapped(t)
	log.SetUpPatroni(t, "")
	var tr lagTrend
	var out []string
	previousKind := ""
	for s := int64(0); s < 1800; s++ {
		log.Advance(time.Second)
		switch s % 10 {
		case 0:
			log.MustApply(memlog.PutDemoKey("members/pg2",
				fmt.Sprintf(`{"role":"replica","state":"running","xlog_location":%d}`, 1+standby(s)), 2))
		case 9:
			log.MustApply(memlog.PutDemoKey("status", fmt.Sprintf(`{"optime":%d}`, 1+primary(s)), 0))
		}
		kind := ""
		for _, found := range tr.evaluateLag(log.DemoCluster(), log.View().Now, l) {
			kind = found.kind
		}
		if kind != previousKind {
			out = append(out, fmt.Sprintf("%s at %d", kind, s))
			previousKind = kind
		}
		if len(tr.marks) > maxMarks {
			t.Fatal("marks pile up")
		}
	}
	return strings.Join(out, ", ")
}

func TestLagOfAReplicaThatIsNotReady(t *testing.T) {
	for state, isReported := range map[string]bool{"not ready": true, "stopped": false} {
		log := memlog.NewBootstrapped(t)
		log.SetUpPatroni(t, "")
		log.MustApply(memlog.PutDemoKey("members/pg2", `{"role":"replica","state":"`+state+`","xlog_location":1}`, 2))
		log.MustApply(memlog.PutDemoKey("status", `{"optime":2}`, 0))
		var trend lagTrend
		var findings []lagFinding
		for range 180 {
			log.Advance(time.Second)
			findings = trend.evaluateLag(log.DemoCluster(), log.View().Now, lagLimits{delay: time.Minute})
		}
		must.Equal(t, len(findings) == 1 && findings[0].kind == "lag-high", isReported, "in the state", state)
	}
}

func TestLag(t *testing.T) {
	const mb = 1 << 20
	busy := func(s int64) int64 { return s * mb }
	slow := func(s int64) int64 { return busy(s) - max(0, s-600)*mb/10 }
	for name, c := range map[string]struct {
		limits           lagLimits
		primary, standby func(int64) int64
		want             string
	}{
		"reports cross on a busy primary": {lagLimits{mb, time.Second}, busy, busy, ""},
		"an idle one has no delay": {
			lagLimits{mb, time.Second},
			func(int64) int64 { return mb },
			func(int64) int64 { return mb },
			"",
		},
		"steadily behind": {
			lagLimits{100 * mb, time.Minute},
			busy,
			func(s int64) int64 { return busy(max(0, s-40)) },
			"",
		},
		"it stands still": {
			lagLimits{bytes: mb},
			busy,
			func(s int64) int64 { return busy(min(s, 600)) },
			"lag-high at 619",
		},
		"few bytes, but old": {
			lagLimits{mb, time.Minute},
			func(s int64) int64 { return s },
			func(s int64) int64 { return min(s, 600) },
			"lag-high at 683",
		},
		"it cannot keep up": {
			lagLimits{bytes: 80 * mb},
			busy,
			slow,
			"lag-rising at 869, lag-high at 1429",
		},
		"it will miss the RPO": {
			lagLimits{delay: 80 * time.Second},
			busy,
			slow,
			"lag-rising at 875, lag-high at 1523",
		},
	} {
		must.Equal(t, simulateLag(t, c.limits, c.primary, c.standby), c.want, name)
	}
}

func TestLagNeedsNoCheck(t *testing.T) {
	log := memlog.NewBootstrapped(t)
	log.SetUpPatroni(t, "")
	log.MustApply(memlog.PutDemoKey("members/pg2", `{"role":"replica","state":"running","xlog_location":1}`, 2),
		memlog.PutDemoKey("status", `{"optime":5000000}`, 0))
	log.Advance(time.Minute)
	c := newTestChecker(log.Node, nil)
	c.updateLag(log.View())
	found := c.Conditions(log.View())[0]
	must.Equal(t, fmt.Sprint(found.Subject, ": ", found.Text, found.Causes, found.SuppressedBy),
		"lag/demo/pg2: pg2 is 4999999 bytes behind pg1 (the limit is 1048576 bytes)[cluster/demo]")

	log.MustApply(recovery.StartCommand{Execution: recovery.Execution{
		Plan:          "move",
		Who:           entry.Attribution{By: "anna", Reason: "test"},
		Mode:          recovery.ModePlanned,
		ConfigVersion: log.State().ConfigVersion,
		Targets:       []recovery.ClusterTarget{{Cluster: "demo", From: "pg1", Epoch: 1}},
		Steps: []*recovery.Step{
			{StepSpec: recovery.StepSpec{ID: "off", Kind: recovery.StepSwitchover, Cluster: "demo"}},
		},
	}})
	must.Equal(t, c.Conditions(log.View())[0].SuppressedBy, "", "no step has started")
	log.State().OpenExecutionFor("demo").Steps[0].Dispatched = true
	must.Contain(t, c.Conditions(log.View())[0].SuppressedBy, "recovery plan move is running")
}
