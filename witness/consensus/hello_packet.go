package consensus

import (
	"encoding/json"
	"errors"
	"hash/fnv"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// helloPacket is a [helloMessage] on the wire. In an idle cluster, only Elapsed and RTT change. The
// other fields form the body, which is omitted if the receiver already has it.
type helloPacket struct {
	Elapsed entry.Time               `json:"elapsed,omitempty"`
	RTT     map[string]time.Duration `json:"rtt,omitempty"`

	Body     json.RawMessage `json:"body,omitempty"`
	BodyHash uint64          `json:"hash"`
	// KnownHash is the hash of the last body that the sender has received from the receiver.
	KnownHash uint64 `json:"known"`
}

// helloCache is the state of the hello exchange with one peer.
type helloCache struct {
	body      helloMessage // body is the last body from the peer. Its maps must not be changed.
	bodyHash  uint64
	knownHash uint64 // knownHash is the KnownHash in the peer's last packet.
}

// errHelloBodyUnknown means that a packet has omitted a body that this witness does not have, for
// example after a restart. The next packet of this witness makes the peer send the body.
var errHelloBodyUnknown = errors.New("another witness sent an incomplete status message")

// encodeHello returns the hello of this witness for the named peer.
func (n *Node) encodeHello(to string) ([]byte, error) {
	hello, cache := n.ownHello(to), n.peers.get(to).hellos
	body, err := json.Marshal(hello)
	if err != nil {
		return nil, err
	}
	hash := fnv.New64a()
	_, _ = hash.Write(body) // A hash never returns an error.
	packet := helloPacket{Elapsed: hello.Elapsed, RTT: hello.RTT, BodyHash: hash.Sum64(), KnownHash: cache.bodyHash}
	if packet.BodyHash != cache.knownHash {
		packet.Body = body
	}
	return json.Marshal(packet)
}

// decodeHello returns the hello in a packet from the named peer.
func (n *Node) decodeHello(from string, raw []byte) (hello helloMessage, err error) {
	var packet helloPacket
	if err := json.Unmarshal(raw, &packet); err != nil {
		return hello, err
	}
	if packet.Body != nil {
		if err := json.Unmarshal(packet.Body, &hello); err != nil {
			return hello, err
		}
	}
	n.peers.update(from, func(p *peerInfo) {
		p.hellos.knownHash = packet.KnownHash
		switch {
		case packet.Body != nil:
			p.hellos.body = hello
			p.hellos.bodyHash = packet.BodyHash
		case packet.BodyHash != 0 && packet.BodyHash == p.hellos.bodyHash:
			hello = p.hellos.body
		default:
			err = errHelloBodyUnknown
		}
	})
	hello.Elapsed = packet.Elapsed
	hello.RTT = packet.RTT
	return hello, err
}
