package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/host"
)

// qnetdFixture is an in-memory witness with helpers that act as the nodes of a corosync cluster
// talking to its quorum device.
type qnetdFixture struct{ *memlog.Node }

// setUpSplitCluster configures a two-node corosync cluster and partitions it, so that the second
// node loses the quorum device's vote.
func (c qnetdFixture) setUpSplitCluster(t *testing.T, fencing string) {
	t.Helper()
	c.Must(t, witness.Configure{Config: witness.Config{
		Devices: []host.Device{{Name: "bmc", Driver: "redfish"}},
		Hosts: []host.Host{
			{Name: "h1", Addresses: []string{"10.0.0.1"}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}},
			{Name: "h2", Addresses: []string{"10.0.0.2"}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}},
		},
		Clusters: []cluster.ClusterSpec{{
			Name: "lab", Kind: corosync.Name, Fencing: fencing,
			Members: []cluster.MemberSpec{{Name: "n1", Host: "h1", NodeID: 1}, {Name: "n2", Host: "h2", NodeID: 2}},
		}},
	}})
	for id := range uint32(2) {
		c.sendOps(t, id+1,
			corosync.QnetdOp{
				Kind:       corosync.QnetdInit,
				Algorithm:  vote.FFSplit,
				TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
				Heartbeat:  8000,
			},
			corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	}
	c.reportMemberships(t, 5, []uint32{1, 2}, []uint32{1, 2})
	c.reportMemberships(t, 9, []uint32{1}, []uint32{2})
}

// reportMemberships lets node i+1 report the ring members sees[i], and then acknowledges all NACKs.
func (c qnetdFixture) reportMemberships(t *testing.T, seq uint64, sees ...[]uint32) {
	t.Helper()
	for i, members := range sees {
		c.sendOps(t, uint32(i+1), corosync.QnetdOp{
			Kind:  corosync.QnetdMembership,
			Nodes: members,
			Ring:  vote.Ring{Node: members[0], Seq: seq},
		})
	}
	c.acknowledgeNACKs(t)
}

// acknowledgeNACKs lets each node whose vote was withdrawn (NACK) confirm the withdrawal.
func (c qnetdFixture) acknowledgeNACKs(t *testing.T) {
	t.Helper()
	for _, n := range c.quorumState().Nodes {
		if n.Session.Vote == vote.NACK && !n.Session.NACKAnswered {
			c.sendOps(t, n.ID, corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: n.Session.VoteSeq})
		}
	}
}

// sendOps commits the operations as consecutive messages of the node's qnetd session.
func (c qnetdFixture) sendOps(t *testing.T, node uint32, ops ...corosync.QnetdOp) {
	t.Helper()
	for _, op := range ops {
		op.Cluster, op.Node, op.Conn = "lab", node, uint64(node)
		if n := c.quorumState().Node(node); n != nil && n.Session != nil {
			op.Number = n.Session.LastOp + 1
		}
		c.Must(t, corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
}

func (c qnetdFixture) quorumState() *corosync.Quorum {
	return corosync.QuorumOf(c.State().Cluster("lab"))
}

// A power-off whose executor was unreachable is not executed after the vote has moved. This applies
// if the target has the vote again, and if the partition that requested the power-off has lost it.
func TestNoPowerOffAfterTheVoteHasMoved(t *testing.T) {
	for name, isRequested := range map[string]bool{"proactive": false, "asked for": true} {
		for voteChange, moves := range map[string]func(*testing.T, qnetdFixture){
			"stays": func(*testing.T, qnetdFixture) {},
			"is shared": func(t *testing.T, c qnetdFixture) {
				c.reportMemberships(t, 13, []uint32{1, 2}, []uint32{1, 2})
			},
			"is moved": func(t *testing.T, c qnetdFixture) {
				c.sendOps(t, 1, corosync.QnetdOp{Kind: corosync.QnetdHeuristics, Heuristics: vote.Fail})
				c.acknowledgeNACKs(t)
			},
		} {
			t.Run(name+", the vote "+voteChange, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := qnetdFixture{newCluster()}
					fencing := cluster.FencingProactive
					if isRequested {
						fencing = cluster.FencingOnRequest
					}
					c.setUpSplitCluster(t, fencing)
					if isRequested {
						c.Must(t, cluster.RequestCmd{
							Request: cluster.Request{
								Kind:      cluster.RequestFenceOff,
								Host:      "h2",
								By:        "fence_witness",
								Requester: "h1",
								Reason:    "x",
							},
						})
					}
					lead := c
					plan := witness.Decide(lead.View())
					if plan == nil || len(plan.Actions) != 1 || plan.Actions[0].Host != "h2" {
						t.Fatalf("the plan is %+v", plan)
					}
					plan.Actions[0].Executor = "w3" // The witness w3 is down.
					c.Must(t, cluster.DecisionCmd{Decision: *plan})
					moves(t, c)
					c.SetAlive("w1", "w2")
					h := &fakeExecutor{result: confirmedOff}
					stop1, stop2 := startLoop(t, lead, h), startLoop(t, c.Witness("w2"), h)
					time.Sleep(2 * time.Minute)
					stop1()
					stop2()
					want := map[string]int{"stays": 1, "is shared": 0, "is moved": 0}[voteChange]
					if isRequested && voteChange == "is shared" {
						want = 1 // The requesting node still has the vote.
					}
					off := 0
					for _, a := range h.done {
						if a == "fence-off h2" {
							off++
						}
					}
					if off != want {
						t.Errorf("the host was powered off %d times, want %d", off, want)
					}
					for _, a := range lead.State().PendingActions() {
						t.Errorf("action %s on %s is pending for ever", a.ID, a.Host)
					}
				})
			})
		}
	}
}
