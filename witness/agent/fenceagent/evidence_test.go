package fenceagent

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// pair is a corosync cluster of the nodes n1 and n2, whose BMCs never answer.
type pair struct {
	*fixture
	ops   uint64
	rings uint64
}

func newPair(t *testing.T, edits ...func(*witness.Config)) *pair {
	p := &pair{fixture: newFixtureOf(t, "testdata/pair.yaml")}
	for _, edit := range edits {
		p.mem.Configure(t, edit)
	}
	p.bmcFailuresLeft.Store(math.MaxInt64)
	for _, node := range []uint32{1, 2} {
		p.applyQnetdOp(node, corosync.QnetdOp{
			Kind:       corosync.QnetdInit,
			Algorithm:  vote.FFSplit,
			Heartbeat:  4000,
			TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		})
		p.applyQnetdOp(node, corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	}
	p.rings++
	p.reportRing(1, 1, 2)
	p.reportRing(2, 1, 2)
	return p
}

// applyQnetdOp applies one message of a node's qdevice.
func (p *pair) applyQnetdOp(node uint32, op corosync.QnetdOp) {
	p.ops++
	op.Cluster = "pair"
	op.Node = node
	op.Conn = uint64(node)
	op.Number = p.ops
	p.mem.Do(p.t, corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{op}})
}

func (p *pair) reportRing(node uint32, members ...uint32) {
	ring := vote.Ring{Node: members[0], Seq: p.rings}
	p.applyQnetdOp(node, corosync.QnetdOp{Kind: corosync.QnetdMembership, Ring: ring, Nodes: members})
	p.applyQnetdOp(node, corosync.QnetdOp{Kind: corosync.QnetdQuorum, Quorate: true})
}

// formRing makes n2 report a new corosync membership.
func (p *pair) formRing(members ...uint32) {
	p.rings++
	p.reportRing(2, members...)
}

// loseNode1 lets the session of n1 expire, and leaves n2 alone with the vote.
func (p *pair) loseNode1() {
	p.applyQnetdOp(1, corosync.QnetdOp{Kind: corosync.QnetdDown, Cause: corosync.EndExpired})
	p.formRing(2)
}

// confirmOff confirms as an operator that a host is off, and waits until the confirmation is
// applied.
func (w *fixture) confirmOff(name string) {
	w.t.Helper()
	request := cluster.Request{Kind: cluster.RequestConfirmOff, Host: name, By: "anna", Reason: "the site is dark"}
	w.mem.Do(w.t, cluster.RequestCmd{Request: request})
	w.waitUntil("the confirmation", func() bool { return w.mem.State().Host(name).Evidence == host.EvidenceOperator })
}

func (w *fixture) waitUntil(what string, condition func() bool) {
	w.t.Helper()
	for end := time.Now().Add(time.Minute); !condition(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatal("timed out waiting for " + what)
		}
	}
}

func (w *fixture) countRequests(kind string) (count int) {
	for _, r := range w.mem.State().Requests() {
		if r.Kind == kind {
			count++
		}
	}
	return count
}

// startAgent runs the agent in the background, and returns a function that waits for its result.
func (w *fixture) startAgent(input string) func() string {
	result := make(chan string, 1)
	go func() {
		code, out, errs := w.runAgent(input)
		result <- fmt.Sprintf("exit %d: %s%s", code, out, errs)
	}()
	return func() string { return <-result }
}

func TestConfirmationReleasesPacemaker(t *testing.T) {
	for _, action := range []string{"off", "reboot"} {
		input := "timeout=5\nplug=n1\naction=" + action
		check := func(t *testing.T, p *pair, result string) {
			must.Contain(t, result, "exit 0", "An operator has confirmed that it is off")
			if p.countRequests(cluster.RequestFenceOn) > 0 {
				t.Error("the agent tried to power on a host that an operator confirmed to be off")
			}
		}
		t.Run(action+" before the call", func(t *testing.T) {
			p := newPair(t)
			p.loseNode1()
			p.confirmOff("n1")
			p.mem.Advance(time.Hour)
			p.mem.Do(t, entry.Noop{})
			check(t, p, p.startAgent(input)())
			if p.countRequests(cluster.RequestFenceOff) > 0 {
				t.Error("the agent requested a power-off that was not needed")
			}
		})
		t.Run(action+" during the call", func(t *testing.T) {
			p := newPair(t)
			p.loseNode1()
			wait := p.startAgent(input)
			p.waitUntil("a request", func() bool { return p.countRequests(cluster.RequestFenceOff) > 0 })
			p.confirmOff("n1")
			check(t, p, wait())
		})
	}
}

// TestStaleConfirmationDoesNotCount checks that a confirmation is void once the node has rejoined
// corosync. The node rejoins without its qdevice, so the witnesses still have its host marked as
// off.
func TestStaleConfirmationDoesNotCount(t *testing.T) {
	p := newPair(t)
	p.loseNode1()
	p.confirmOff("n1")
	for _, members := range [][]uint32{{1, 2}, {2}} {
		p.formRing(members...)
		for _, action := range []string{"off", "reboot"} {
			if result := p.startAgent("timeout=0.2\nplug=n1\naction=" + action)(); !strings.HasPrefix(result,
				"exit 1") {
				t.Errorf("%s with the members %v: %s", action, members, result)
			}
		}
	}
}

// TestConfirmationExpiresWithoutQuorumDevice checks that a confirmation expires for a host outside
// a corosync cluster, because nothing tells the witnesses when such a host returns.
func TestConfirmationExpiresWithoutQuorumDevice(t *testing.T) {
	for name, passTime := range map[string]func(*fixture){
		"with a leader":    func(w *fixture) { w.mem.Advance(time.Minute); w.mem.Do(t, entry.Noop{}) },
		"without a leader": func(w *fixture) { w.mem.Do(t, entry.Noop{Leaderless: time.Minute}) },
	} {
		w := newFixture(t)
		w.confirmOff("db3")
		if result := w.startAgent("action=off\nplug=db3")(); !strings.HasPrefix(result, "exit 0") {
			t.Errorf("a recent confirmation: %s", result)
		}
		passTime(w)
		if result := w.startAgent("action=off\nplug=db3")(); !strings.HasPrefix(result, "exit 1") {
			t.Errorf("a minute later, %s: %s", name, result)
		}
	}
}
