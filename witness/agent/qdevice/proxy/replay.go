package proxy

import (
	"slices"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// forwardRequest sends m to a witness with the link's next sequence number. request is the request
// of qdevice that the reply will answer, or nil if qdevice is not waiting for it.
func (c *Core) forwardRequest(l *link, m wire.Message, request *pendingRequest) {
	seq := l.nextSeq()
	switch x := m.(type) {
	case wire.SetOption:
		x.Seq = seq
		m = x
	case wire.NodeList:
		x.Seq = seq
		m = x
	case wire.HeuristicsChange:
		x.Seq = seq
		m = x
	case wire.AskForVote:
		x.Seq = seq
		m = x
	}
	l.pendingReplies[seq] = request
	c.sendUpstream(l, m)
}

// replaySession sends the state that corosync-qdevice has reported to a new witness, in the order
// that qdevice would use after its own INIT. The witness's reply to each replayed message answers
// qdevice's newest pending request of that kind. Older requests are answered with NO_CHANGE.
//
// The order matters: the witness must know keep_active_partition before the membership leads to a
// decision, and it evaluates a membership against the configuration.
func (c *Core) replaySession(l *link) {
	if c.local.keepActive != nil {
		c.forwardRequest(l, wire.SetOption{KeepActive: c.local.keepActive}, c.newestPendingRequest(wire.TypeSetOption))
	}
	if c.local.config != nil {
		list := *c.local.config
		// For the new witness, this is the initial configuration.
		list.List = wire.ListInitialConfig
		c.forwardRequest(l, list,
			c.newestPendingRequest(wire.TypeNodeList, wire.ListInitialConfig, wire.ListChangedConfig))
	}
	if c.local.membership != nil {
		list := *c.local.membership
		// The newest heuristics result is included, because the witness would otherwise decide on
		// an old result first.
		list.Heuristics = c.local.heuristics
		c.forwardRequest(l, list, c.newestPendingRequest(wire.TypeNodeList, wire.ListMembership))
	}
	if c.local.quorum != nil {
		c.forwardRequest(l, *c.local.quorum, c.newestPendingRequest(wire.TypeNodeList, wire.ListQuorum))
	}
	if w := c.newestPendingRequest(wire.TypeHeuristicsChange); w != nil {
		c.forwardRequest(l, wire.HeuristicsChange{Heuristics: c.local.heuristics}, w)
	}
	if w := c.newestPendingRequest(wire.TypeAskForVote); w != nil {
		c.forwardRequest(l, wire.AskForVote{}, w)
	}
	c.answerSupersededRequests(l)
}

// newestPendingRequest returns qdevice's newest unanswered request of a kind, or nil. If lists are
// given, only node lists of those types match.
func (c *Core) newestPendingRequest(kind wire.Type, lists ...wire.ListType) *pendingRequest {
	for _, w := range slices.Backward(c.local.pendingRequests) {
		if w.kind == kind && (len(lists) == 0 || slices.Contains(lists, w.list)) {
			return &w
		}
	}
	return nil
}

// answerSupersededRequests replies to the pending requests of qdevice that were not replayed on l
// because newer ones have superseded them. The replies carry NO_CHANGE and the newest ring
// (corosync membership) that qdevice has reported.
//
// NO_CHANGE leaves the vote as it is, so it is the only vote that the proxy may send without a
// witness.
func (c *Core) answerSupersededRequests(l *link) {
	forwarded := map[pendingRequest]bool{}
	for _, w := range l.pendingReplies {
		if w != nil {
			forwarded[*w] = true
		}
	}
	ring := c.local.init.Ring
	if c.local.membership != nil {
		ring = c.local.membership.Ring
	}
	for _, w := range slices.Clone(c.local.pendingRequests) {
		if forwarded[w] {
			continue
		}
		c.removePendingRequest(w)
		switch w.kind {
		case wire.TypeSetOption:
			c.sendLocal(wire.SetOptionReply{Seq: w.seq, KeepActive: c.local.keepActive})
		case wire.TypeNodeList:
			c.sendLocal(wire.NodeListReply{Seq: w.seq, List: w.list, Ring: ring, Vote: wire.NoChange})
		case wire.TypeHeuristicsChange:
			c.sendLocal(wire.HeuristicsChangeReply{
				Seq:        w.seq,
				Vote:       wire.NoChange,
				Ring:       ring,
				Heuristics: c.local.heuristics,
			})
		case wire.TypeAskForVote:
			c.sendLocal(wire.AskForVoteReply{Seq: w.seq, Vote: wire.NoChange, Ring: ring})
		}
	}
}
