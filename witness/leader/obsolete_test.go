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

// votes is a log with the sessions of a quorum device.
type votes struct{ *memlog.Node }

// corosync plays a cluster of two whose second node has lost the vote.
func (c votes) corosync(t *testing.T, fencing string) {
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
		c.says(t, id+1,
			corosync.QnetdOp{Kind: corosync.QnetdInit, Algorithm: vote.FFSplit, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Heartbeat: 8000},
			corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	}
	c.rings(t, 5, []uint32{1, 2}, []uint32{1, 2})
	c.rings(t, 9, []uint32{1}, []uint32{2})
}

// rings tells the memberships of both nodes; a NACK is answered.
func (c votes) rings(t *testing.T, seq uint64, sees ...[]uint32) {
	t.Helper()
	for i, members := range sees {
		c.says(t, uint32(i+1), corosync.QnetdOp{Kind: corosync.QnetdMembership, Nodes: members, Ring: vote.Ring{Node: members[0], Seq: seq}})
	}
	c.answers(t)
}

func (c votes) answers(t *testing.T) {
	t.Helper()
	for _, n := range c.quorum().Nodes {
		if n.Session.Vote == vote.NACK && !n.Session.NACKAnswered {
			c.says(t, n.ID, corosync.QnetdOp{Kind: corosync.QnetdAnswered, VoteSeq: n.Session.VoteSeq})
		}
	}
}

func (c votes) says(t *testing.T, node uint32, ops ...corosync.QnetdOp) {
	t.Helper()
	for _, op := range ops {
		op.Cluster, op.Node, op.Conn = "lab", node, uint64(node)
		if n := c.quorum().Node(node); n != nil && n.Session != nil {
			op.Number = n.Session.LastOp + 1
		}
		c.Must(t, corosync.QnetdCmd{Owner: "w1", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
}

func (c votes) quorum() *corosync.Quorum {
	return corosync.QuorumOf(c.State().Cluster("lab"))
}

// A power-off whose executor was away is not done once the vote has moved: not if
// the node has the vote again, nor if the side that asked for it has lost it.
func TestNoPowerOffAfterTheVoteHasMoved(t *testing.T) {
	for name, ask := range map[string]bool{"proactive": false, "asked for": true} {
		for what, moves := range map[string]func(*testing.T, votes){
			"stays":     func(*testing.T, votes) {},
			"is shared": func(t *testing.T, c votes) { c.rings(t, 13, []uint32{1, 2}, []uint32{1, 2}) },
			"is moved": func(t *testing.T, c votes) {
				c.says(t, 1, corosync.QnetdOp{Kind: corosync.QnetdHeuristics, Heuristics: vote.Fail})
				c.answers(t)
			},
		} {
			t.Run(name+", the vote "+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := votes{newCluster()}
					fencing := cluster.FencingProactive
					if ask {
						fencing = cluster.FencingOnRequest
					}
					c.corosync(t, fencing)
					if ask {
						c.Must(t, cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOff, Host: "h2", By: "fence_witness", Requester: "h1", Reason: "x"}})
					}
					lead := c
					plan := witness.Decide(lead.View())
					if plan == nil || len(plan.Actions) != 1 || plan.Actions[0].Host != "h2" {
						t.Fatalf("the plan is %+v", plan)
					}
					plan.Actions[0].Executor = "w3" // which is down
					c.Must(t, cluster.DecisionCmd{Decision: *plan})
					moves(t, c)
					c.SetAlive("w1", "w2")
					h := &fakeExecutor{answer: proven}
					stop1, stop2 := run(t, lead, h), run(t, c.Witness("w2"), h)
					time.Sleep(2 * time.Minute)
					stop1()
					stop2()
					want := map[string]int{"stays": 1, "is shared": 0, "is moved": 0}[what]
					if ask && what == "is shared" {
						want = 1 // whoever asked has the vote still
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
