package qnetd

import (
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/expiry"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
)

// expirerFixture runs an expirer in virtual time on a log with two connected nodes. The witnesses
// w1 and w2 own their sessions.
type expirerFixture struct {
	*testing.T
	log     *singleNode
	expirer *expirer

	reporters sync.WaitGroup
}

const testHeartbeat = 8 * time.Second

func newExpirerFixture(t *testing.T) *expirerFixture {
	n := newSingleNode(t)
	v := &expirerFixture{T: t, log: n}
	for node := uint32(1); node <= 2; node++ {
		var ops []corosync.QnetdOp
		for i, op := range []corosync.QnetdOp{
			{
				Kind:       corosync.QnetdInit,
				Algorithm:  vote.FFSplit,
				Heartbeat:  uint32(testHeartbeat / time.Millisecond),
				TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
			},
			{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true},
			{Kind: corosync.QnetdMembership, Nodes: []uint32{1, 2}, Ring: vote.Ring{Node: 1, Seq: 9}},
		} {
			op.Cluster = "lab"
			op.Node = node
			op.Conn = 1
			op.Number = uint64(i)
			ops = append(ops, op)
		}
		must.Get(n.Propose(t.Context(), corosync.QnetdCmd{Owner: ownerOf(node), Boot: 1, Ops: ops}))(t)
	}
	v.expirer = &expirer{
		node:    n,
		log:     slog.New(slog.DiscardHandler),
		Tracker: expiry.Tracker{ContactTimeout: 5 * time.Second},
	}
	must.Run(t, v.expirer.run)
	t.Cleanup(v.reporters.Wait)
	return v
}

// ownerOf returns the witness that owns the session of a node.
func ownerOf(node uint32) string { return []string{"", "w1", "w2"}[node] }

func (v *expirerFixture) mustPropose(c entry.Command) {
	v.Helper()
	must.Get(v.log.Propose(v.Context(), c))(v)
}

func (v *expirerFixture) nodeState(id uint32) *corosync.QuorumNode {
	return v.log.quorumState().Node(id)
}

// reportAliveFor sends a liveness report for the node's witness every second, for the duration d.
func (v *expirerFixture) reportAliveFor(node uint32, boot uint64, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && v.Context().Err() == nil; time.Sleep(time.Second) {
		v.expirer.RecordAlive(ownerOf(node), boot, 5*time.Second, time.Now())
	}
}

// TestSessionsOfAnUnresponsiveWitnessExpire checks that the sessions of a witness that stops
// reporting end only when its clients have certainly given up: two heartbeat intervals after the
// last echo that the witness may have answered.
func TestSessionsOfAnUnresponsiveWitnessExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newExpirerFixture(t)
		v.reporters.Go(func() { v.reportAliveFor(2, 1, 200*time.Second) })
		v.reportAliveFor(1, 1, 30*time.Second)
		last := time.Now().Add(-time.Second)
		time.Sleep(time.Until(last.Add(2*testHeartbeat + 5*time.Second)))
		if v.nodeState(1).Session == nil {
			t.Fatal("the session ended before its client has surely given up")
		}
		time.Sleep(2 * time.Second)
		if v.nodeState(1).Session != nil || v.nodeState(1).MayCountACK {
			t.Error("the session at an unreachable witness has not ended")
		}
		if v.nodeState(2).Session == nil {
			t.Error("the session of a witness that reports has ended")
		}
	})
}

// TestRestartedWitnessDoesNotRenewOldSessions checks that reports with a new boot ID do not keep
// the sessions of the previous process alive.
func TestRestartedWitnessDoesNotRenewOldSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newExpirerFixture(t)
		v.reportAliveFor(1, 2, 30*time.Second)
		if v.nodeState(1).Session != nil {
			t.Error("a session lives on the reports of another life of its witness")
		}
	})
}

// TestNewLeaderRestartsTimeouts checks that the leader of a new term waits for the full timeout,
// because it has not seen the earlier reports.
func TestNewLeaderRestartsTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newExpirerFixture(t)
		for range 5 {
			time.Sleep(15 * time.Second)
			v.log.setLeading(false)
			time.Sleep(time.Second)
			v.log.setLeading(true)
		}
		if v.nodeState(1).Session == nil || v.nodeState(2).Session == nil {
			t.Fatal("a session ended under a leader that has not waited for it")
		}
		time.Sleep(30 * time.Second)
		if v.nodeState(1).Session != nil || v.nodeState(2).Session != nil {
			t.Error("the sessions at unreachable witnesses never expire")
		}
	})
}

// TestBrokenConnection checks that the ACK of a killed qdevice counts for as long as votequorum
// counts it (1.25 heartbeat intervals), and that each new leader restarts this wait.
func TestBrokenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newExpirerFixture(t)
		v.reporters.Go(func() { v.reportAliveFor(2, 1, 100*time.Second) })
		v.mustPropose(corosync.QnetdCmd{
			Owner: "w1",
			Boot:  1,
			Ops: []corosync.QnetdOp{
				{Kind: corosync.QnetdDown, Cluster: "lab", Node: 1, Conn: 1, Cause: corosync.EndBroken},
			},
		})
		time.Sleep(8 * time.Second)
		v.log.setLeading(false)
		v.log.setLeading(true)
		time.Sleep(testHeartbeat * 5 / 4)
		if !v.nodeState(1).MayCountACK {
			t.Fatal("the ACK ended before corosync has surely dropped it")
		}
		time.Sleep(time.Second)
		if v.nodeState(1).MayCountACK {
			t.Error("the ACK of a killed qdevice counts for ever")
		}
	})
}

// TestMissingVoteIsAnAlert checks that a disconnected node raises an alert after 30 s, and that the
// alert clears when the node reconnects.
func TestMissingVoteIsAnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newExpirerFixture(t)
		v.reporters.Go(func() { v.reportAliveFor(2, 1, 100*time.Second) })
		v.mustPropose(corosync.QnetdCmd{
			Owner: "w1",
			Boot:  1,
			Ops: []corosync.QnetdOp{
				{Kind: corosync.QnetdDown, Cluster: "lab", Node: 1, Conn: 1, Cause: corosync.EndClosed},
			},
		})
		time.Sleep(29 * time.Second)
		if why := v.log.quorumState().NoVoteReason; why != "" {
			t.Errorf("alert after 29 s: %s", why)
		}
		time.Sleep(5 * time.Second)
		if why := v.log.quorumState().NoVoteReason; why != "n1 is not connected to the witnesses" {
			t.Errorf("got the reason %q, want that n1 is not connected", why)
		}
		v.mustPropose(corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{{
			Kind:       corosync.QnetdInit,
			Cluster:    "lab",
			Node:       1,
			Conn:       2,
			Algorithm:  vote.FFSplit,
			Heartbeat:  8000,
			TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		}}})
		time.Sleep(3 * time.Second)
		if why := v.log.quorumState().NoVoteReason; why != "" {
			t.Errorf("the alert stays: %s", why)
		}
	})
}
