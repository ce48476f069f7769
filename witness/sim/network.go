package sim

import "time"

// maxPlaces is the maximum number of witnesses and hosts together.
const maxPlaces = 16

// network models the links between places. A place is the index of a witness or a host, and the
// witnesses come first. Each direction of a link can be cut separately.
type network struct {
	cut       [maxPlaces][maxPlaces]bool
	cutBMC    [maxPlaces][maxPlaces]bool // The indexes are the places of the witness and of the host.
	cutPDU    [maxPlaces][maxPlaces]bool // The indexes are the places of the witness and of the host.
	lossOneIn int                        // One in this many messages is lost. Zero means none.
	slowOneIn int                        // One in this many messages is late by up to seconds. Zero means none.
}

// isConnected reports whether two places reach each other in both directions.
func (n *network) isConnected(a, b int) bool { return !n.cut[a][b] && !n.cut[b][a] }

// isMessageLost decides whether one message is lost, because its link is cut or by chance.
func (w *world) isMessageLost(from, to int) bool {
	return w.net.cut[from][to] || w.net.lossOneIn > 0 && w.oneIn(w.net.lossOneIn)
}

// randomLatency returns the transit time of one message, which is occasionally long on a degraded
// network.
func (w *world) randomLatency() time.Duration {
	if w.net.slowOneIn > 0 && w.oneIn(w.net.slowOneIn) {
		return w.randomDuration(200*time.Millisecond, 4*time.Second)
	}
	return w.randomDuration(time.Millisecond, 30*time.Millisecond)
}

// send runs fn as an event of the receiver after the network latency, unless the message is lost.
func (w *world) send(from, to int, receiver *actor, fn func()) {
	if !w.isMessageLost(from, to) {
		w.schedule(w.randomLatency(), receiver, fn)
	}
}
