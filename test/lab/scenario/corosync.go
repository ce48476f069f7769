package scenario

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
)

// inCorosync declares corosync clusters: `corosync lab=n1,n2 fencing=proactive`.
// Node ids are the places of the members, hosts are called h-<member>.
func inCorosync(sc *Scenario, in input) {
	sc.declare(in, corosync.Name, func(i int, name string) (cluster.MemberSpec, string) {
		return cluster.MemberSpec{Name: name, Host: "h-" + name, NodeID: uint32(i + 1)}, "bmc-" + name
	})
}

// qdevice is what a scenario keeps of one connection.
type qdevice struct {
	conn, op uint64
	owner    string
}

// op puts one message of a node into the log and says what it is answered.
func (sc *Scenario) op(name string, node uint32, op corosync.QnetdOp) {
	key := fmt.Sprintf("%s/%d", name, node)
	q := sc.devices[key]
	op.Cluster, op.Node, op.Conn = name, node, q.conn
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		q.op++
		op.Number = q.op
	}
	sc.devices[key] = q
	res := sc.apply(corosync.QnetdCmd{Owner: q.owner, Boot: 1, Ops: []corosync.QnetdOp{op}})
	r := res.Qnetd[0]
	text := "reply"
	if r.Code != 0 {
		text += fmt.Sprintf(" error %d", r.Code)
	} else if r.Vote != vote.None {
		text += " " + strings.ToUpper(r.Vote.String())
	}
	if r.SessionGone {
		text += " gone"
	}
	sc.say("%s", strings.TrimSpace(text+" "+r.Reason))
}

func ids(text string) []uint32 {
	var out []uint32
	for _, f := range strings.Split(text, ",") {
		if n, err := strconv.ParseUint(f, 10, 32); err == nil {
			out = append(out, uint32(n))
		}
	}
	return out
}

func ringOf(text string) (r vote.Ring) {
	_, _ = fmt.Sscanf(text, "%d.%x", &r.Node, &r.Seq) // what is missing is 0
	return r
}

func heuristics(text string) vote.Heuristics {
	return map[string]vote.Heuristics{"pass": vote.Pass, "fail": vote.Fail}[text]
}

// inQdevice is one thing that a qdevice says: `qdevice lab 1 VERB ...`.
//
//	init [algorithm=lms] [owner=w2] [tie=2|7] [addr=..] [verified=yes] [hold=yes]
//	config 1,2        members 1.9 1,2 [heuristics=pass]     quorate yes [leaving=2]
//	heuristics fail   keep-active yes                       answer [SEQ]
//	down closed
func inQdevice(sc *Scenario, in input) {
	name, node, verb := in.at(0), uint32(sc.number(in.at(1))), in.at(2)
	op := corosync.QnetdOp{Heuristics: heuristics(in.get("heuristics", ""))}
	switch verb {
	case "init":
		sc.conns++
		sc.devices[fmt.Sprintf("%s/%d", name, node)] = qdevice{conn: sc.conns, owner: in.get("owner", "w1")}
		alg := map[string]vote.Algorithm{"ffsplit": vote.FFSplit, "lms": vote.LMS, "2nodelms": vote.TwoNodeLMS, "test": vote.Test}[in.get("algorithm", "ffsplit")]
		op.Kind, op.Algorithm, op.Heartbeat, op.TieBreaker = corosync.QnetdInit, alg, 8000, vote.TieBreaker{Mode: vote.TieLowest}
		if tie := in.get("tie", ""); tie != "" {
			op.TieBreaker = vote.TieBreaker{Mode: vote.TieNode, Node: uint32(sc.number(tie))}
		}
		op.Ring = ringOf(in.get("ring", fmt.Sprintf("%d.1", node)))
		op.Addr = in.get("addr", fmt.Sprintf("10.0.0.%d", node)) + ":4000"
		op.Verified, op.KeepsVote = in.get("verified", "") == "yes", in.get("hold", "") == "yes"
	case "config":
		op.Kind, op.Nodes, op.Initial = corosync.QnetdConfig, ids(in.at(3)), in.get("initial", "") == "yes"
	case "members":
		op.Kind, op.Ring, op.Nodes = corosync.QnetdMembership, ringOf(in.at(3)), ids(in.at(4))
	case "quorate":
		op.Kind, op.Quorate, op.Leaving = corosync.QnetdQuorum, in.at(3) == "yes", ids(in.get("leaving", ""))
	case "heuristics":
		op.Kind, op.Heuristics = corosync.QnetdHeuristics, heuristics(in.at(3))
	case "keep-active":
		op.Kind, op.KeepActive = corosync.QnetdOption, in.at(3) == "yes"
	case "answer":
		op.Kind = corosync.QnetdAnswered
		if n := corosync.QuorumOf(sc.State().Cluster(name)).Node(node); n.Session != nil {
			op.VoteSeq = n.Session.VoteSeq
		}
		if seq := in.at(3); seq != "" {
			op.VoteSeq = uint32(sc.number(seq))
		}
	case "again": // its INIT, once more
		op.Kind, op.Algorithm, op.Heartbeat, op.TieBreaker = corosync.QnetdInit, corosync.QuorumOf(sc.State().Cluster(name)).Algorithm, 8000, corosync.QuorumOf(sc.State().Cluster(name)).TieBreaker
		op.Ring, op.Addr = ringOf(fmt.Sprintf("%d.1", node)), fmt.Sprintf("10.0.0.%d:4000", node)
	case "timer":
		op.Kind = corosync.QnetdTimer
	case "down":
		op.Kind, op.Cause = corosync.QnetdDown, in.at(3)
	default:
		sc.T.Fatalf("a qdevice cannot %q", verb)
	}
	sc.op(name, node, op)
}

// SessionRef names the session of a node, or the one that has ended last; its Index is 0 if there is none.
func SessionRef(s *witness.State, name string, node uint32) corosync.SessionRef {
	ref := corosync.SessionRef{Cluster: name, Node: node}
	if n := corosync.QuorumOf(s.Cluster(name)).Node(node); n != nil && n.Session != nil {
		ref.Index = n.Session.Index
	} else if n != nil && n.SessionEnd != nil {
		ref.Index = n.SessionEnd.Index
	}
	return ref
}

// inQexpire is what the leader says of a session, or of an ended one, whose time
// is over: `qexpire lab 1 [term=2]`.
func inQexpire(sc *Scenario, in input) {
	ref := SessionRef(sc.State(), in.at(0), uint32(sc.number(in.at(1))))
	sc.apply(corosync.QnetdExpire{Items: []corosync.SessionRef{ref}, Term: uint64(in.num(sc, "term", int64(sc.Term())))})
}

// inVotes shows where the vote of a cluster is.
func inVotes(sc *Scenario, in input) {
	c := sc.State().Cluster(in.at(0))
	q := corosync.QuorumOf(c)
	sc.say("%s, epoch %d, %s has the vote, phase %q", c.Name, c.Epoch, cmp.Or(c.Primary, "nobody"), q.Phase)
	for i := range q.Nodes {
		n := &q.Nodes[i]
		text := corosync.NodeName(c.Spec, n.ID)
		if s := n.Session; s != nil {
			text += fmt.Sprintf(" at %s in %s: told %s %d", s.Owner, s.Ring, s.Vote, s.VoteSeq)
			if s.Vote == vote.NACK && s.NACKAnswered {
				text += " (answered)"
			}
		} else {
			text += " not connected"
		}
		if n.MayCountACK {
			text += ", may count an ACK"
		}
		if g := n.SessionEnd; g != nil {
			text += fmt.Sprintf(", gone: %s, sticky %t, void after %s", g.Cause, g.NoExpiry, g.ACKLifetime())
		}
		if n.LostVoteEpoch > 0 {
			text += fmt.Sprintf(", lost with epoch %d", n.LostVoteEpoch)
		}
		sc.say("  %s", text)
	}
}

// inQalert is what the leader says of clusters without a full vote.
func inQalert(sc *Scenario, in input) {
	sc.apply(corosync.QnetdAlert{Items: []corosync.VotingStatus{{Cluster: in.at(0), Reason: strings.Join(in.args[1:], " ")}}})
}

// inQconnect connects nodes with all they say at first: `qconnect lab 1,2 1.9`.
func inQconnect(sc *Scenario, in input) {
	config := ""
	for _, m := range sc.State().Cluster(in.at(0)).Spec.Members {
		config += fmt.Sprint(m.NodeID, ",")
	}
	options := slices.DeleteFunc(slices.Clone(in.args), func(a string) bool { return !named(a) })
	for node := range strings.SplitSeq(in.at(1), ",") {
		for _, line := range [][]string{{"init"}, {"config", config, "initial=yes"}, {"members", in.at(2), in.at(1)}} {
			inQdevice(sc, input{args: slices.Concat([]string{in.at(0), node}, line, options)})
		}
	}
}

// inSBD is a report of fence_witness: `sbd h-n1 [watchdog=35] [sync=30] [problem=TEXT]`.
func inSBD(sc *Scenario, in input) {
	sc.apply(corosync.SBDReport{Host: in.at(0), Status: corosync.SBDStatus{
		Problem:      in.get("problem", ""),
		WatchdogMS:   uint32(in.num(sc, "watchdog", 35)) * 1000,
		SyncMS:       uint32(in.num(sc, "sync", 30)) * 1000,
		MembershipMS: 4000,
	}})
}

// inFenced shows whether Pacemaker may treat a host as fenced: `fenced h-n1`.
func inFenced(sc *Scenario, in input) {
	s, now := &sc.State().Registry, sc.View().Now
	c, _ := corosync.NodeOn(s, in.at(0))
	sc.say("evidence: %s", cmp.Or(corosync.FenceEvidence(s, in.at(0), now), "none"))
	sc.say("SBD: %s", corosync.NodeSelfFencing(s, c, c.Spec.MemberOn(in.at(0)).NodeID, now).Reason)
	for _, e := range s.Evidence(c) {
		sc.say("%s for the next failure: holds %t, lost %t", e.Kind, e.Available, e.Lost)
	}
}
