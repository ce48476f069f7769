package consensus

import "github.com/hashicorp/raft"

// SetHeartbeatHandler implements raft.Transport. It ignores the handler of hashicorp/raft, which is
// unsafe.
//
// That handler runs concurrently with Raft's main loop, and can change the role and the term. A
// deposed leader can then append an entry in its successor's term, and apply it in place of the
// successor's entry (findings/raft-deposed-leader-appends-in-new-term.sh).
func (t raftTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// answerRoutineHeartbeat responds to a heartbeat of the leader that this follower already knows, so
// that a slow disk write in Raft's main loop does not delay the response. It changes nothing but the
// time of the last contact. For any other heartbeat it returns false, and the main loop must respond.
func (n *Node) answerRoutineHeartbeat(rpc raft.RPC) bool {
	raftNode := n.runningRaft()
	req, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	if raftNode == nil || !isAppend {
		return false
	}
	addr, id := raftNode.LeaderWithID()
	isKnownLeader := string(req.ID) == string(id) && string(req.Addr) == string(addr)
	if !isKnownLeader || raftNode.State() != raft.Follower || raftNode.CurrentTerm() != req.Term {
		return false
	}
	n.raftFields.recordLeaderContact()
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:      req.Term,
		LastLog:   raftNode.LastIndex(),
		Success:   true,
	}, nil)
	return true
}
