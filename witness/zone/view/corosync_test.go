package view

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// The primary name of a corosync cluster lists the nodes of the partition that has the vote. It is
// empty while the vote is being moved.
func TestNamesFollowTheVote(t *testing.T) {
	cfg := testConfig()
	spec := &cfg.Clusters[0]
	spec.Kind = corosync.Name
	for i := range spec.Members {
		spec.Members[i].NodeID = uint32(i + 1)
	}
	st := memlog.New()
	st.Must(t, witness.Configure{Config: cfg})
	send := func(node uint32, op corosync.QnetdOp) {
		t.Helper()
		op.Cluster, op.Node, op.Conn = "demo", node, 1
		st.Must(t, corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
	expectPrimaries := func(when string, want ...string) {
		t.Helper()
		var got []string
		for _, line := range strings.Split(zoneText(t, new(Builder), st.State(), "db.test."), "\n") {
			if f := strings.Fields(line); len(f) == 5 && f[0] == "primary.demo.db.test." && f[3] == "A" {
				got = append(got, f[4])
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: primary.demo is %v, want %v", when, got, want)
		}
	}
	for node := uint32(1); node <= 2; node++ {
		send(node, corosync.QnetdOp{
			Kind:       corosync.QnetdInit,
			Algorithm:  vote.FFSplit,
			Heartbeat:  8000,
			TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		})
		send(node, corosync.QnetdOp{Kind: corosync.QnetdConfig, Number: 1, Nodes: []uint32{1, 2}, Initial: true})
		send(node, corosync.QnetdOp{
			Kind:   corosync.QnetdMembership,
			Number: 2,
			Nodes:  []uint32{1, 2},
			Ring:   vote.Ring{Node: 1, Seq: 9},
		})
	}
	expectPrimaries("together", "10.0.1.1", "10.0.1.2")
	send(2, corosync.QnetdOp{
		Kind:   corosync.QnetdMembership,
		Number: 3,
		Nodes:  []uint32{2},
		Ring:   vote.Ring{Node: 2, Seq: 13},
	})
	expectPrimaries("one has seen a cut", "10.0.1.1", "10.0.1.2")
	send(1, corosync.QnetdOp{
		Kind:   corosync.QnetdMembership,
		Number: 3,
		Nodes:  []uint32{1},
		Ring:   vote.Ring{Node: 1, Seq: 13},
	})
	expectPrimaries("the loser has been notified")
	send(2, corosync.QnetdOp{
		Kind:    corosync.QnetdAnswered,
		Number:  4,
		VoteSeq: corosync.QuorumOf(st.State().Cluster("demo")).Node(2).Session.VoteSeq,
	})
	expectPrimaries("decided", "10.0.1.1")
	if zone := zoneText(t, new(Builder), st.State(), "db.test."); !strings.Contains(zone, `"epoch=2 primary=pg1"`) {
		t.Errorf("the zone does not name the primary:\n%s", zone)
	}
}
