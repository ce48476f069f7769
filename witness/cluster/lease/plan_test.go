package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

func TestAPlanDoesNotAcceptTheLossOfALaterFailure(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeAlone)
	cfg := env.Config()
	cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"db"}, Steps: []recovery.StepSpec{
		{ID: "wait", Kind: recovery.StepWait, Duration: entry.Duration(time.Hour)},
		{ID: "move", Kind: recovery.StepSwitchover, Cluster: "db"},
	}}}
	env.MustApply(witness.Configure{Config: cfg})
	request := recovery.StartRequest{Plan: "p", To: "b", Override: []string{cluster.RuleBehind}}
	request.Who = entry.Attribution{By: "anna", Reason: "test"}
	e, err := env.View().Recovery(time.Time{}).BuildExecution(request)
	if err != nil {
		t.Fatal(err)
	}
	id := env.Do(recovery.StartCommand{Execution: *e}).ID
	env.MustApply(recovery.Stop{Execution: id})
	must.Equal(t, env.State().Execution(id).State, recovery.Running)

	env.expireSessions("db/a")
	env.MustApply(recovery.Stop{Execution: id})
	must.Contain(t, env.State().Execution(id).Reason.String(), "the primary of db failed")
}

func TestAPlanMayPrepareItsTargetWithACommand(t *testing.T) {
	env := newDatabase(t, "ab", "")
	unverified := replicaReport(100, 1, 0)
	unverified.Ready = false
	unverified.Reason = "its copy is not verified"
	env.expectRenewal("db/b", unverified, api.LeaseActionFollow)
	verifyOn := func(member string) recovery.StepSpec {
		host := env.State().Cluster("db").Spec.Member(member).Host
		return recovery.StepSpec{
			ID: "verify", Kind: recovery.StepHook, Cluster: "db", Command: "verify", Host: host,
			Action: recovery.HookPrepareTarget,
		}
	}
	isAccepted := func(steps ...recovery.StepSpec) bool {
		_, err := env.View().Recovery(time.Time{}).BuildExecution(recovery.StartRequest{
			Spec: &recovery.PlanSpec{Name: "p", Clusters: []string{"db"}, Steps: steps},
			Who:  entry.Attribution{By: "anna", Reason: "test"},
		})
		return err == nil
	}
	move := recovery.StepSpec{ID: "move", Kind: recovery.StepSwitchover, Cluster: "db", To: "b"}
	must.Equal(t, isAccepted(verifyOn("b"), move), true, "with a command on the target")
	must.Equal(t, isAccepted(move), false, "without a command")
	ordinary := verifyOn("b")
	ordinary.Action = ""
	must.Equal(t, isAccepted(ordinary, move), false, "with an ordinary command on the target")
	must.Equal(t, isAccepted(verifyOn("a"), move), false, "with a command on another host")
	must.Equal(t, isAccepted(move, verifyOn("b")), false, "with a later command")
	env.expireSessions("db/a")
	must.Equal(t, isAccepted(verifyOn("b"), move), false, "without a primary")
}

// The simulator found this case. A cluster outside the plan gets its primary on the host that the
// plan powers off, after the author has seen the plan and before the plan starts.
func TestPlanDoesNotStartAfterAnUnseenPromotionOnItsHost(t *testing.T) {
	for successor, isPoweredOff := range map[string]bool{"a": true, "c": false} {
		t.Run(successor, func(t *testing.T) {
			env := newTestEnv(t, leaseSpec("job", "ab"), leaseSpec("cache", "bac"))
			for _, primary := range []string{"job/a", "cache/b"} {
				env.expectAcquire(primary, ready, "holds")
				env.expectRenewal(primary, serving, api.LeaseActionServe)
			}
			env.expectAcquire("job/b", ready, "a is the primary")
			env.expectAcquire("cache/"+successor, ready, "b is the primary")
			request := recovery.StartRequest{
				Spec: &recovery.PlanSpec{Name: "p", Clusters: []string{"job"}, Steps: []recovery.StepSpec{
					{ID: "move", Kind: recovery.StepFailover, Cluster: "job"},
				}},
				Mode: recovery.ModeFailover,
				Who:  entry.Attribution{By: "anna", Reason: "test"},
			}
			seen, err := env.View().Recovery(time.Time{}).BuildExecution(request)
			must.Equal(t, err, nil)

			release := env.newRelease("cache/b", ready)
			release.Leave = true
			env.MustApply(release)
			env.advanceTime(time.Minute)
			env.expectAcquire("cache/"+successor, ready, "holds")

			current, _ := env.View().Recovery(time.Time{}).BuildExecution(request)
			if isOutdated := current.Hash != seen.Hash; isOutdated != isPoweredOff {
				t.Errorf("the dry run is out of date: %t, want %t", isOutdated, isPoweredOff)
			}
			if isPoweredOff {
				env.ExpectRejected(recovery.StartCommand{Execution: *seen}, "not started", "primary of cache changed")
			} else {
				// Later steps must still be able to tell that the author has not seen the promotion.
				id := env.Do(recovery.StartCommand{Execution: *seen}).ID
				must.Equal(t, slices.Equal(env.State().Execution(id).ExpectedEpochs, seen.ExpectedEpochs), true)
			}
		})
	}
}
