package witness_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

func TestCommandsHaveAQuota(t *testing.T) {
	switchover := func(name string) entry.Command {
		r := cluster.Request{Kind: cluster.RequestSwitchover, Cluster: name, By: "x", Reason: "x"}
		return cluster.RequestCmd{Request: r}
	}
	for _, cmd := range []entry.Command{
		switchover("crm"), switchover("unknown"),
		cluster.Approve{},
		cluster.CancelRequest{},
		cluster.PrepareCluster{Cluster: "crm"},
		recovery.StartCommand{},
		recovery.SubmitApproval{},
		recovery.PauseCommand{},
		recovery.Abort{},
		pool.OverrideRequest{},
		alert.Acknowledge{},
		drill.Start{},
		drill.Skip{},
		drill.AddNote{},
	} {
		l := memlog.NewTwoSites(t)
		l.MustApply(l.SetPrincipalCommand("ann", access.KindUser, "operator"),
			l.SetPrincipalCommand("bob", access.KindUser, "operator"))
		overQuota := func(principal string, cmd entry.Command) bool {
			err := l.Do(witness.AttributedCommand{Attribution: entry.Attribution{Principal: principal}, Cmd: cmd}).Err
			return err != nil && err.Rule == witness.RuleQuota
		}
		for range 150 {
			must.Equal(t, overQuota("ann", cmd) || overQuota("root", cmd), false, cmd)
		}
		events := l.State().LastEventSeq()
		must.Equal(t, overQuota("ann", cmd), true, cmd)
		must.Equal(t, l.State().LastEventSeq(), events, cmd)
		must.Equal(t, overQuota("root", cmd) || overQuota("bob", cmd) || overQuota("ann", switchover("pay")), false,
			cmd)
		l.AdvanceTo(l.Now().Add(time.Minute))
		must.Equal(t, overQuota("ann", cmd), false, cmd)
	}
}

func TestUsedUpQuotaDoesNotPreventFencingOrCancelling(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.MustApply(l.SetPrincipalCommand("nodes", access.KindServiceAccount, "fencer cluster=crm"))
	send := func(cmd entry.Command) *entry.Error {
		return l.Do(witness.AttributedCommand{Attribution: entry.Attribution{Principal: "nodes"}, Cmd: cmd}).Err
	}
	off := func(host, requester string) entry.Command {
		return cluster.RequestCmd{Request: cluster.Request{
			Kind: cluster.RequestFenceOff, Host: host, Requester: requester, Principal: "nodes", By: "x", Reason: "x",
		}}
	}
	l.MustApply(cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "n3", By: "x", Reason: "x"},
	})
	first := l.State().Index
	for range 200 {
		_ = send(off("n2", "n1"))
	}
	must.Equal(t, send(off("n2", "n1")).Rule, witness.RuleQuota)
	must.Equal(t, send(off("n1", "n2")), nil)
	must.Equal(t, send(cluster.CancelRequest{Request: first, By: "x", Reason: "x", Principal: "nodes"}), nil)
}
