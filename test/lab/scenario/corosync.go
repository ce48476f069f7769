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

// handleCorosync configures corosync clusters: `corosync lab=n1,n2 fencing=proactive`. A member's
// node ID is its position in the list, counted from 1, and its host is named h-<member>.
func handleCorosync(sc *Scenario, in input) {
	sc.configureClusters(in, corosync.Name, func(i int, name string) (cluster.MemberSpec, string) {
		return cluster.MemberSpec{Name: name, Host: "h-" + name, NodeID: uint32(i + 1)}, "bmc-" + name
	})
}

// qdeviceConn is the scenario's record of one connection from a node's corosync-qdevice to a
// witness.
type qdeviceConn struct {
	id, lastOpNumber uint64
	// owner is the witness that accepted the connection.
	owner string
}

// applyQnetdOp applies one message from a node's corosync-qdevice, and prints the reply. It fills
// in the node's current connection, and numbers all messages except those that open or close the
// connection.
func (sc *Scenario) applyQnetdOp(clusterName string, node uint32, op corosync.QnetdOp) {
	key := fmt.Sprintf("%s/%d", clusterName, node)
	conn := sc.qdevices[key]
	op.Cluster = clusterName
	op.Node = node
	op.Conn = conn.id
	if op.Kind != corosync.QnetdInit && op.Kind != corosync.QnetdDown {
		conn.lastOpNumber++
		op.Number = conn.lastOpNumber
	}
	sc.qdevices[key] = conn
	res := sc.apply(corosync.QnetdCmd{Owner: conn.owner, Boot: 1, Ops: []corosync.QnetdOp{op}})
	reply := res.Qnetd[0]
	text := "reply"
	if reply.Code != 0 {
		text += fmt.Sprintf(" error %d", reply.Code)
	} else if reply.Vote != vote.None {
		text += " " + strings.ToUpper(reply.Vote.String())
	}
	if reply.SessionGone {
		text += " gone"
	}
	sc.printLine("%s", strings.TrimSpace(text+" "+reply.Reason))
}

// parseNodeIDs parses a comma-separated list of node IDs, and skips items that are not numbers.
func parseNodeIDs(text string) []uint32 {
	var out []uint32
	for _, f := range strings.Split(text, ",") {
		if n, err := strconv.ParseUint(f, 10, 32); err == nil {
			out = append(out, uint32(n))
		}
	}
	return out
}

// parseRing parses a corosync ring ID, which is a decimal node ID, a dot and a hexadecimal sequence
// number.
func parseRing(text string) (r vote.Ring) {
	_, _ = fmt.Sscanf(text, "%d.%x", &r.Node, &r.Seq) // A missing part stays 0.
	return r
}

// parseHeuristics parses "pass" or "fail". It returns the zero value for any other text.
func parseHeuristics(text string) vote.Heuristics {
	return map[string]vote.Heuristics{"pass": vote.Pass, "fail": vote.Fail}[text]
}

// handleQdevice applies one message from a node's corosync-qdevice: `qdevice lab 1 VERB ...`. The
// first two arguments are the cluster and the node ID. The main verbs are:
//
//	init [algorithm=lms] [owner=w2] [tie=2|7] [addr=..] [verified=yes] [hold=yes]
//	config 1,2
//	members 1.9 1,2 [heuristics=pass] [lost-contact=yes]
//	quorate yes [leaving=2]
//	heuristics fail
//	keep-active yes
//	answer [SEQ]
//	down closed
func handleQdevice(sc *Scenario, in input) {
	name := in.positionalArg(0)
	node := uint32(sc.parseInt(in.positionalArg(1)))
	verb := in.positionalArg(2)
	op := corosync.QnetdOp{Heuristics: parseHeuristics(in.stringOption("heuristics", ""))}
	switch verb {
	case "init":
		sc.lastConnID++
		sc.qdevices[fmt.Sprintf("%s/%d", name, node)] = qdeviceConn{
			id:    sc.lastConnID,
			owner: in.stringOption("owner", "w1"),
		}
		alg := map[string]vote.Algorithm{
			"ffsplit":  vote.FFSplit,
			"lms":      vote.LMS,
			"2nodelms": vote.TwoNodeLMS,
			"test":     vote.Test,
		}[in.stringOption("algorithm", "ffsplit")]
		op.Kind = corosync.QnetdInit
		op.Algorithm = alg
		op.Heartbeat = 8000
		op.TieBreaker = vote.TieBreaker{Mode: vote.TieLowest}
		if tie := in.stringOption("tie", ""); tie != "" {
			op.TieBreaker = vote.TieBreaker{Mode: vote.TieNode, Node: uint32(sc.parseInt(tie))}
		}
		op.Ring = parseRing(in.stringOption("ring", fmt.Sprintf("%d.1", node)))
		op.Addr = in.stringOption("addr", fmt.Sprintf("10.0.0.%d", node)) + ":4000"
		op.Verified = in.stringOption("verified", "") == "yes"
		op.KeepsVote = in.stringOption("hold", "") == "yes"
	case "config":
		op.Kind = corosync.QnetdConfig
		op.Nodes = parseNodeIDs(in.positionalArg(3))
		op.Initial = in.stringOption("initial", "") == "yes"
	case "members":
		op.Kind = corosync.QnetdMembership
		op.Ring = parseRing(in.positionalArg(3))
		op.Nodes = parseNodeIDs(in.positionalArg(4))
		op.LostContact = in.stringOption("lost-contact", "") == "yes"
	case "quorate":
		op.Kind = corosync.QnetdQuorum
		op.Quorate = in.positionalArg(3) == "yes"
		op.Leaving = parseNodeIDs(in.stringOption("leaving", ""))
	case "heuristics":
		op.Kind = corosync.QnetdHeuristics
		op.Heuristics = parseHeuristics(in.positionalArg(3))
	case "keep-active":
		op.Kind = corosync.QnetdOption
		op.KeepActive = in.positionalArg(3) == "yes"
	case "answer":
		op.Kind = corosync.QnetdAnswered
		if n := corosync.QuorumOf(sc.State().Cluster(name)).Node(node); n.Session != nil {
			op.VoteSeq = n.Session.VoteSeq
		}
		if seq := in.positionalArg(3); seq != "" {
			op.VoteSeq = uint32(sc.parseInt(seq))
		}
	case "again": // The node repeats its INIT message on the same connection.
		quorum := corosync.QuorumOf(sc.State().Cluster(name))
		op.Kind = corosync.QnetdInit
		op.Algorithm = quorum.Algorithm
		op.Heartbeat = 8000
		op.TieBreaker = quorum.TieBreaker
		op.Ring = parseRing(fmt.Sprintf("%d.1", node))
		op.Addr = fmt.Sprintf("10.0.0.%d:4000", node)
	case "timer":
		op.Kind = corosync.QnetdTimer
	case "down":
		op.Kind = corosync.QnetdDown
		op.Cause = in.positionalArg(3)
	default:
		sc.T.Fatalf("a qdevice cannot %q", verb)
	}
	sc.applyQnetdOp(name, node, op)
}

// SessionRef returns a reference to the current qnetd session of a node in the named cluster, or
// else to the node's last ended session. Its Index is 0 if the node has neither.
func SessionRef(s *witness.State, name string, node uint32) corosync.SessionRef {
	ref := corosync.SessionRef{Cluster: name, Node: node}
	if n := corosync.QuorumOf(s.Cluster(name)).Node(node); n != nil && n.Session != nil {
		ref.Index = n.Session.Index
	} else if n != nil && n.SessionEnd != nil {
		ref.Index = n.SessionEnd.Index
	}
	return ref
}

// handleQnetdExpire applies the Raft leader's report that a node's current or ended session has
// timed out: `qexpire lab 1 [term=2]`.
func handleQnetdExpire(sc *Scenario, in input) {
	ref := SessionRef(sc.State(), in.positionalArg(0), uint32(sc.parseInt(in.positionalArg(1))))
	term := uint64(in.intOption(sc, "term", int64(sc.Term())))
	sc.apply(corosync.QnetdExpire{Items: []corosync.SessionRef{ref}, Term: term})
}

// handleVotes prints which nodes of a corosync cluster have the quorum device's vote, and the
// session state of each node: `votes lab`.
func handleVotes(sc *Scenario, in input) {
	c := sc.State().Cluster(in.positionalArg(0))
	quorum := corosync.QuorumOf(c)
	sc.printLine("%s, epoch %d, %s has the vote, phase %q", c.Name, c.Epoch, cmp.Or(c.Primary, "nobody"), quorum.Phase)
	for i := range quorum.Nodes {
		node := &quorum.Nodes[i]
		text := corosync.NodeName(c.Spec, node.ID)
		if session := node.Session; session != nil {
			text += fmt.Sprintf(" at %s in %s: told %s %d", session.Owner, session.Ring, session.Vote, session.VoteSeq)
			if session.Vote == vote.NACK && session.NACKAnswered {
				text += " (answered)"
			}
		} else {
			text += " not connected"
		}
		if node.MayCountACK {
			text += ", may count an ACK"
		}
		if end := node.SessionEnd; end != nil {
			text += fmt.Sprintf(", gone: %s, sticky %t, void after %s", end.Cause, end.NoExpiry, end.ACKLifetime())
		}
		if node.LostVoteEpoch > 0 {
			text += fmt.Sprintf(", lost with epoch %d", node.LostVoteEpoch)
		}
		sc.printLine("  %s", text)
	}
}

// handleQnetdAlert applies the Raft leader's report that a cluster does not have a full vote. The
// arguments after the cluster name are the reason.
func handleQnetdAlert(sc *Scenario, in input) {
	sc.apply(corosync.QnetdAlert{
		Items: []corosync.VotingStatus{{Cluster: in.positionalArg(0), Reason: strings.Join(in.args[1:], " ")}},
	})
}

// handleQdeviceConnect connects nodes and sends the first three messages of each: init, config and
// members. The arguments are the cluster, the node IDs and the ring ID: `qconnect lab 1,2 1.9`.
func handleQdeviceConnect(sc *Scenario, in input) {
	config := ""
	for _, m := range sc.State().Cluster(in.positionalArg(0)).Spec.Members {
		config += fmt.Sprint(m.NodeID, ",")
	}
	options := slices.DeleteFunc(slices.Clone(in.args), func(arg string) bool { return !isOption(arg) })
	for node := range strings.SplitSeq(in.positionalArg(1), ",") {
		for _, line := range [][]string{
			{"init"},
			{"config", config, "initial=yes"},
			{"members", in.positionalArg(2), in.positionalArg(1)},
		} {
			handleQdevice(sc, input{args: slices.Concat([]string{in.positionalArg(0), node}, line, options)})
		}
	}
}

// handleSBD applies a report from fence_witness about SBD, the watchdog daemon of a host. Times are
// in seconds: `sbd h-n1 [watchdog=35] [sync=30] [problem=TEXT]`.
func handleSBD(sc *Scenario, in input) {
	sc.apply(corosync.SBDReport{Host: in.positionalArg(0), Status: corosync.SBDStatus{
		Problem:      in.stringOption("problem", ""),
		WatchdogMS:   uint32(in.intOption(sc, "watchdog", 35)) * 1000,
		SyncMS:       uint32(in.intOption(sc, "sync", 30)) * 1000,
		MembershipMS: 4000,
	}})
}

// handleFenced prints whether Pacemaker may treat a host as fenced, and which kinds of evidence are
// available for the next failure: `fenced h-n1`.
func handleFenced(sc *Scenario, in input) {
	registry, now := &sc.State().Registry, sc.View().Now
	c, _ := corosync.NodeOn(registry, in.positionalArg(0))
	sc.printLine("evidence: %s", cmp.Or(corosync.FenceEvidence(registry, in.positionalArg(0), now), "none"))
	nodeID := c.Spec.MemberOn(in.positionalArg(0)).NodeID
	sc.printLine("SBD: %s", corosync.NodeSelfFencing(registry, c, nodeID, now).Reason)
	for _, e := range registry.Evidence(c) {
		sc.printLine("%s for the next failure: holds %t, lost %t", e.Kind, e.Available, e.Lost)
	}
}
