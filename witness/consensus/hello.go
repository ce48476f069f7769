package consensus

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// helloInterval is how often the witnesses exchange hellos, which are their status messages.
const helloInterval = 2 * time.Second

// helloMessage is the status that two witnesses send each other, as the request and as the
// response.
//
// It is deliberately kept out of the Raft log. It changes constantly, is needed most when there is
// no quorum, and would wear out the disk of an idle cluster. Nothing in it decides which member is
// primary or holds a lease.
type helloMessage struct {
	Meta map[string]string `json:"meta,omitempty"`
	// FeatureLevel is the highest feature level that the sender supports.
	FeatureLevel int           `json:"level"`
	Index        uint64        `json:"index"`            // Index is the index of the sender's last applied entry.
	Term         uint64        `json:"term"`             // Term is the term of that entry.
	Digest       uint64        `json:"digest"`           // Digest is the digest of the state after that entry.
	Hashes       []fingerprint `json:"hashes,omitempty"` // Hashes are the hashes of recent states.

	// Disputed is set while the sender waits for a majority to confirm its state.
	Disputed bool `json:"disputed,omitempty"`
	// Processes lists the latest known process of each peer. See learnProcesses.
	Processes map[string]lastSeen `json:"processes,omitempty"`
	// TrustIndex is the index of the sender's trust list.
	TrustIndex uint64 `json:"trust_index,omitempty"`
	// Trust is only sent to a peer that has an older list.
	Trust *trustList `json:"trust,omitempty"`

	// Elapsed is the sender's estimate of the elapsed time, or 0 if it has no reliable one. See
	// elapsedClock.
	Elapsed entry.Time `json:"-"` // See helloPacket.

	// QuorumGap is the sender's last long period without a quorum, if it ended within maxGapAge.
	QuorumGap *entry.QuorumGap `json:"gap,omitempty"`

	// RTT holds the shortest recent round-trip times, by witness.
	RTT map[string]time.Duration `json:"-"` // See helloPacket.
	// Stall is the longest recent period in which the sender got no CPU time. See Node.recordStall.
	Stall time.Duration `json:"stall,omitempty"`
	// Starved is set while the sender is starved of CPU time. See starvationDetector.
	Starved bool `json:"starved,omitempty"`
	// RequestedTerm is the sender's value of Node.requestedTerm.
	RequestedTerm uint64 `json:"requested_term,omitempty"`

	// Impaired says why the sender cannot be relied on, or is nil.
	Impaired *health.Impairment `json:"impaired,omitempty"`
	// AdvertiseAddr is the address at which the sender believes that it is reachable.
	AdvertiseAddr string `json:"peer,omitempty"`
	// ObservedAddr is the new address at which the sender has found the receiver. See
	// observedNewAddress.
	ObservedAddr string `json:"found,omitempty"`
}

// ownHello builds the status message of this witness for the peer named to.
func (n *Node) ownHello(to string) helloMessage {
	state := n.State()
	hello := helloMessage{
		Meta:          n.opts.Meta,
		FeatureLevel:  n.supportedFeatureLevel(),
		Index:         state.Index,
		Digest:        state.Digest(),
		RTT:           n.rtts.shortestByPeer(),
		Stall:         n.stalls.longest(),
		Starved:       n.starvation.isStarved(),
		RequestedTerm: n.requestedTerm.Load(),
		QuorumGap:     n.lastQuorumGap(),
		Impaired:      n.ownImpairment(),
		AdvertiseAddr: n.transport.addr,
		ObservedAddr:  n.observedNewAddress(to),
	}
	hello.Term = state.Term
	hello.Disputed = n.disputed.Load()
	hello.Hashes = n.fsm.fingerprints.recentHashes()
	hello.Processes = n.peers.latestProcesses()
	// The trust list is sent only to a peer whose last hello showed an older one.
	list := n.trust.current()
	hello.TrustIndex = list.Index
	if n.peers.get(to).trustIndex < list.Index {
		hello.Trust = list
	}
	if now, continuous := n.elapsed.estimateAt(time.Now()); continuous {
		hello.Elapsed = now
	}
	return hello
}

// exchangeHellos exchanges hellos with all other witnesses until ctx ends. The hellos distribute
// metadata and reveal states that have diverged. Each round also forgets removed witnesses, and
// raises the feature level if all witnesses support a higher one.
func (n *Node) exchangeHellos(ctx context.Context) {
	for {
		for _, s := range n.raftServers() {
			name := string(s.ID)
			if name != n.opts.Name {
				// The exchanges run concurrently, so that an unreachable witness does not delay the
				// others.
				n.background.start(func() {
					if _, err := n.exchangeHello(ctx, name); ctx.Err() == nil {
						// A failed exchange also shows in the age of the last hello.
						n.peers.recordContactError(name, err)
						n.recheckPeerAddress(name)
					}
				})
			}
		}
		n.forgetRemoved()
		n.raiseFeatureLevel(ctx)
		if !tick.Sleep(ctx, helloInterval) {
			return
		}
	}
}

// exchangeHello sends one hello to the named witness. It records the response and the round-trip
// time, and returns the response.
func (n *Node) exchangeHello(ctx context.Context, name string) (helloMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, helloInterval)
	defer cancel()
	response, err := n.sendHello(ctx, name)
	if errors.Is(err, errHelloBodyUnknown) { // Two exchanges have overtaken each other.
		response, err = n.sendHello(ctx, name)
	}
	if err == nil {
		n.recordHello(name, response)
	}
	return response, err
}

// sendHello makes one hello call, and records its round-trip time.
func (n *Node) sendHello(ctx context.Context, name string) (helloMessage, error) {
	raw, err := n.encodeHello(name)
	if err != nil {
		return helloMessage{}, err
	}
	start := time.Now()
	resp, err := n.rpcClient.callOrDisconnect(ctx, name, methodHello, raw)
	if err != nil {
		return helloMessage{}, err
	}
	n.rtts.addSample(name, time.Since(start))
	return n.decodeHello(name, resp)
}

// handleHello records the hello of another witness, and responds with the hello of this witness.
func (n *Node) handleHello(_ context.Context, from string, req []byte) ([]byte, error) {
	hello, err := n.decodeHello(from, req)
	if err == nil {
		n.recordHello(from, hello)
	} else if !errors.Is(err, errHelloBodyUnknown) {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness sent a malformed status message"}
	}
	return n.encodeHello(from)
}

// recordHello processes a hello from the named witness. Requests count as well as responses, so a
// witness that cannot be dialed is still heard.
func (n *Node) recordHello(name string, hello helloMessage) {
	if hello.Elapsed > 0 {
		n.elapsed.observeReading(hello.Elapsed, time.Now(), true)
	}
	n.recordRequestedTerm(hello.RequestedTerm)
	if hello.Index > 0 {
		// The index is remembered so that the peer can be told if it later returns with a shorter
		// log. The last argument records whether this witness has a quorum now, from which the peer
		// can judge whether entries were lost.
		n.peers.recordAppliedIndex(name, hello.Index, n.ContactAge() < 2*n.opts.ElectionTimeout)
	}
	// The metadata of a moved witness is ignored until the leader has accepted the move, so that
	// clients are not sent to the new address earlier.
	if n.observedNewAddress(name) != "" {
		hello.Meta = n.peers.get(name).Meta
	}
	addr, _ := n.addressOf(name)
	if err := n.peers.recordHello(name, addr, hello, n.State().Index); err != nil {
		n.opts.Log.Warn("cannot save the address and status of another witness in the data directory",
			"witness", name, "err", err)
	}
	n.compareFingerprints(name, &hello)
	// A newer process of a third witness reveals two copies that are each connected to a different
	// peer.
	n.learnProcesses(hello.Processes)
	if hello.Trust != nil {
		n.adoptTrustList(hello.Trust, false)
	}
}

// forgetRemoved deletes what is known about witnesses that are no longer in the Raft configuration.
func (n *Node) forgetRemoved() {
	raftNode := n.runningRaft()
	// A joining witness has no configuration yet, and would forget all its peers.
	if raftNode == nil || len(raftNode.GetConfiguration().Configuration().Servers) == 0 {
		return
	}
	n.rtts.retainOnly(n.isMember)
	if err := n.peers.retainOnly(n.isMember); err != nil {
		n.opts.Log.Warn("cannot delete the saved information about removed witnesses", "err", err)
	}
}

// persistClusterID waits until the state has a cluster ID, saves it in the identity file, and
// returns. The ID does not change afterwards. A failed write is retried at the next state change.
func (n *Node) persistClusterID(ctx context.Context) {
	for {
		// The channel is taken before the state, or a change in between would be missed.
		changed := n.Changed()
		clusterID := n.State().ClusterID
		if n.opts.DataDir == "" || clusterID != 0 && clusterID == n.clusterID.Load() {
			return
		}
		if clusterID != 0 {
			id := n.id
			id.ClusterID = clusterID
			if err := writeJSON(filepath.Join(n.opts.DataDir, identityFile), id); err != nil {
				n.opts.Log.Warn("cannot save the witness cluster ID in the data directory. This will be retried",
					"err", err)
			} else {
				n.clusterID.Store(clusterID)
				return
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
