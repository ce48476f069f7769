package consensus

import (
	"context"
	"errors"
)

var errAway = errors.New("this witness is disconnected from the other witnesses for a drill")

// SimulateOutage takes this witness from its peers until back is called: Raft has no connection, and no call is made or answered but
// those of one method. To the others it is a partition. It is apart from isolate, so that neither ends the other.
func (n *Node) SimulateOutage(but string) (back func()) {
	n.transport.away.Store(&but)
	n.transport.cut(func(string) bool { return true })
	return func() { n.transport.away.Store(nil) }
}

// bars says whether a call of a method, or with "" a connection of Raft, is not for now.
func (p *transport) bars(method string) bool {
	but := p.away.Load()
	return but != nil && (method == "" || method != *but)
}

// peerHandler is handler for the calls of other witnesses.
func (n *Node) peerHandler(method string) Handler {
	if n.transport.bars(method) {
		return func(context.Context, string, []byte) ([]byte, error) { return nil, errNotTaken }
	}
	return n.handler(method)
}
