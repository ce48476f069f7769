package lease_test

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
)

// Each case changes the cluster after the client has checked it, and before the witnesses decide.
func TestAFailoverRequestIsCheckedByTheWitnesses(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*testEnv, *cluster.Request)
		refusal string
	}{
		"nothing changes": {change: func(*testEnv, *cluster.Request) {}},
		"a later epoch": {
			func(_ *testEnv, r *cluster.Request) { r.Failover.Epoch-- },
			"the primary of job has changed",
		},
		"the host is a replica's": {
			func(_ *testEnv, r *cluster.Request) { r.Host = "b" },
			"the primary of job has changed",
		},
		"the last replica fails": {
			func(env *testEnv, _ *cluster.Request) { env.ExpireLease(env.T, env.newUpdate("job/b", ready).Session) },
			"no replica of job can be promoted",
		},
		"another primary moves to the host": {
			func(env *testEnv, _ *cluster.Request) {
				env.MustApply(env.acquireFrom("other/a", originAt(addressA), serving))
			},
			"also runs the primary of another cluster",
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := newTestEnv(t, leaseSpec("job", "ab"), leaseSpec("other", "ab"))
			env.MustApply(env.acquireFrom("job/a", originAt(addressA), serving),
				env.acquireFrom("job/b", originAt(addressB), ready))
			request := cluster.Request{
				Kind: cluster.RequestFenceOff, Host: "a", Override: []string{"fence.primary"},
				Failover: &cluster.FailoverTarget{Cluster: "job", Epoch: env.State().Cluster("job").Epoch},
			}
			c.change(env, &request)
			result := env.submitRequest(request)
			must.Equal(t, result.Status == cluster.StatusRefused, c.refusal != "", result.Message.String())
			if c.refusal != "" {
				must.Equal(t, result.Rule, cluster.RuleFailoverTarget)
				must.Contain(t, result.Message.String(), c.refusal)
			}
		})
	}
}
