package cluster_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

const (
	crmLeader  = "/service/crm/leader"
	crmMembers = "/service/crm/members/"
)

// sentFrom returns the transaction with the given source address.
func sentFrom(address string, txn cluster.Txn) cluster.Txn {
	txn.SourceAddress = address
	return txn
}

// deleteLeader returns the compare-and-delete with which a member releases the leader key of crm.
func deleteLeader(member string) cluster.Txn {
	req := kv.DeleteTxn(kv.DeleteRequest{Key: []byte(crmLeader)})
	req.Compare = []kv.Compare{{Key: []byte(crmLeader), Target: kv.CompareValue, Value: []byte(member)}}
	return cluster.Txn{Req: req}
}

// crmLedFrom returns a log in which pg-n1 has taken the leader key with lease 1.
func crmLedFrom(t *testing.T, address string) *memlog.Log {
	l := memlog.NewTwoSites(t)
	l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30}, cluster.LeaseGrant{ID: 2, TTL: 30})
	l.MustApply(sentFrom(address, memlog.PutTxn(crmMembers+"pg-n1", `{"role":"primary","state":"running"}`, 1)))
	l.MustApply(sentFrom(address, memlog.CreateTxn(crmLeader, "pg-n1", 1)))
	return l
}

func TestAPatroniCannotUseTheNameOfAnotherHost(t *testing.T) {
	l := crmLedFrom(t, "10.0.0.1")
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, api.RuleMemberAddress,
		sentFrom("10.0.0.5", memlog.PutTxn(crmMembers+"pg-n2", "{}", 2)))
	l.MustApply(sentFrom("10.0.0.1", deleteLeader("pg-n1")))
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, api.RuleMemberAddress,
		sentFrom("10.0.0.5", memlog.CreateTxn(crmLeader, "pg-n2", 2)))
	l.MustApply(sentFrom("10.0.0.2", memlog.CreateTxn(crmLeader, "pg-n2", 2)))
}

func TestACopyOfAPatroniPrimaryCannotTouchItsKeys(t *testing.T) {
	for _, copyAt := range []string{"10.0.0.2", "192.0.2.99"} {
		l := crmLedFrom(t, "10.0.0.1")
		for _, txn := range []cluster.Txn{
			deleteLeader("pg-n1"), memlog.PutTxn(crmLeader, "pg-n1", 2), memlog.PutTxn(crmMembers+"pg-n1", "{}", 2),
		} {
			l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, api.RuleMemberAddress, sentFrom(copyAt, txn))
		}
		// Any host may write the config key, as patronictl does.
		l.MustApply(sentFrom(copyAt, memlog.PutTxn("/service/crm/config", "{}", 0)))
	}
}

func TestARunningPatroniPrimaryOnAnotherHostIsReportedAndNotRefused(t *testing.T) {
	l := crmLedFrom(t, "")
	l.MustApply(sentFrom("10.0.0.2", memlog.PutTxn(crmMembers+"pg-n1", "{}", 1)))
	if ok, _ := l.State().CheckPrimaryAddress("n1"); ok {
		t.Error("a power-off of n1 would count")
	}
	l.MustApply(sentFrom("10.0.0.2", deleteLeader("pg-n1")))
}

func TestAMemberCredentialLimitsThePatroniKeys(t *testing.T) {
	l := crmLedFrom(t, "")
	asN2 := func(txn cluster.Txn) cluster.Txn {
		txn.AllowedMembers = map[string][]string{"crm": {"pg-n2"}}
		return txn
	}
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleCredential, asN2(deleteLeader("pg-n1")))
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleCredential,
		asN2(memlog.PutTxn(crmMembers+"pg-n3", "{}", 2)))
	l.MustApply(asN2(memlog.PutTxn(crmMembers+"pg-n2", "{}", 2)))
}

func TestACopyOfAPatroniStandbyCannotTakeTheLeaderKey(t *testing.T) {
	const copyAt = "192.0.2.99"
	l := crmLedFrom(t, "10.0.0.1")
	l.MustApply(sentFrom("10.0.0.2", memlog.PutTxn(crmMembers+"pg-n2", "{}", 2)))
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, api.RuleMemberAddress,
		sentFrom(copyAt, memlog.PutTxn(crmMembers+"pg-n2", "{}", 2)))

	l.ExpireLease(t, 2) // The original has stopped, and its key is gone.
	l.MustApply(sentFrom("10.0.0.1", deleteLeader("pg-n1")), cluster.LeaseGrant{ID: 3, TTL: 30})
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, api.RuleMemberAddress,
		sentFrom(copyAt, memlog.CreateTxn(crmLeader, "pg-n2", 3)))
	l.MustApply(sentFrom("10.0.0.2", memlog.CreateTxn(crmLeader, "pg-n2", 3)))
}

func TestAMemberCredentialCannotDeleteAnotherMember(t *testing.T) {
	l := crmLedFrom(t, "10.0.0.1")
	remove := sentFrom("192.0.2.99", cluster.Txn{
		Req: kv.DeleteTxn(kv.DeleteRequest{Key: []byte(crmMembers + "pg-n1")}),
	})
	asN2 := remove
	asN2.AllowedMembers = map[string][]string{"crm": {"pg-n2"}}
	l.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleCredential, asN2)
	l.MustApply(remove)
}

func TestACorosyncNodeCannotUseTheIDOfAnotherHost(t *testing.T) {
	sc := scenario.New(t)
	sc.Run("corosync devices=no lab=n1,n2")
	c := sc.State().Cluster("lab")
	addressOf := func(node uint32) string { return sc.State().HostAddresses(corosync.NodeHost(c.Spec, node))[0] }
	for i, step := range []struct {
		from     string
		accepted bool
	}{{addressOf(2), false}, {addressOf(1), true}, {addressOf(2), false}, {"192.0.2.99", false}, {addressOf(1), true}} {
		res := sc.Do(corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{{
			Kind: corosync.QnetdInit, Cluster: "lab", Node: 1, Conn: uint64(i + 1), Addr: step.from + ":4000",
			Algorithm: vote.FFSplit, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Heartbeat: 8000, Verified: true,
		}}})
		if reply := res.Qnetd[0]; (reply.Code == 0) != step.accepted {
			t.Errorf("step %d, node 1 from %s: %+v", i, step.from, reply)
		}
	}
}

func TestACorosyncSessionIsProtectedOnceItsAddressIsConfigured(t *testing.T) {
	const original, copyAt = "192.0.2.1", "192.0.2.99"
	sc := scenario.New(t)
	sc.Run("corosync devices=no lab=n1,n2")
	connect := func(conn uint64, from string) corosync.QnetdReply {
		return sc.Do(corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{{
			Kind: corosync.QnetdInit, Cluster: "lab", Node: 1, Conn: conn, Addr: from + ":4000",
			Algorithm: vote.FFSplit, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Heartbeat: 8000, Verified: true,
		}}}).Qnetd[0]
	}
	connect(1, original)
	cfg := sc.Config()
	cfg.Hosts[0].NATAddresses = []string{original}
	sc.MustApply(witness.Configure{Config: cfg})
	if reply := connect(2, copyAt); reply.Code == 0 {
		t.Error("the copy has replaced the session of the original")
	}
}
