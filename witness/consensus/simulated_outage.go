package consensus

import (
	"context"
	"errors"
)

var errSimulatedOutage = errors.New("this witness is disconnected from the other witnesses for a drill")

// The outage is independent of transport.setIsolated, which disconnects a witness after a fault
// such as a stalled disk, so that ending one does not end the other.
func (n *Node) SimulateOutage(allowedMethod string) (restore func()) {
	n.transport.outageException.Store(&allowedMethod)
	n.transport.disconnectByName(func(string) bool { return true })
	return func() { n.transport.outageException.Store(nil) }
}

// isBlockedByOutage reports whether a simulated outage blocks internal calls of the method. The
// empty method stands for a Raft connection, which every simulated outage blocks.
func (p *transport) isBlockedByOutage(method string) bool {
	allowedMethod := p.outageException.Load()
	return allowedMethod != nil && (method == "" || method != *allowedMethod)
}

// peerHandler returns the handler for an internal call from another witness, or nil if the method
// is unknown. If a simulated outage blocks the method, the handler rejects the call.
func (n *Node) peerHandler(method string) Handler {
	if n.transport.isBlockedByOutage(method) {
		return func(context.Context, string, []byte) ([]byte, error) { return nil, errNotExecuted }
	}
	return n.lookupHandler(method)
}
