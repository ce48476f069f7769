package consensus

import (
	"context"
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// helloEvery is how often the members tell each other about themselves.
const helloEvery = 2 * time.Second

// helloMessage is what one member tells another, in both directions.
//
// It is beside the log on purpose: it changes all the time, is needed most when there is
// no majority, and would wear out the disk of an idle cluster. Nothing in it decides who
// holds what.
type helloMessage struct {
	Meta         map[string]string `json:"meta,omitempty"`
	FeatureLevel int               `json:"level"`            // witness.Level of its version
	Index        uint64            `json:"index"`            // of the last applied entry
	Term         uint64            `json:"term"`             // of that entry
	Digest       uint64            `json:"digest"`           // of the state after it
	Hashes       []fingerprint     `json:"hashes,omitempty"` // of recent states

	Disputed   bool                `json:"disputed,omitempty"`    // it waits for a majority to confirm its state
	Processes  map[string]lastSeen `json:"processes,omitempty"`   // see learnProcesses
	TrustIndex uint64              `json:"trust_index,omitempty"` // of its trust list
	Trust      *trustList          `json:"trust,omitempty"`       // only for a peer with an older list

	Elapsed entry.Time `json:"elapsed,omitempty"` // see elapsedClock; 0 = not sure

	QuorumGap *entry.QuorumGap `json:"gap,omitempty"` // its last long time without a majority

	RTT map[string]time.Duration `json:"rtt,omitempty"` // shortest round trips lately, by witness

	Impaired      *health.Impairment `json:"impaired,omitempty"` // why it cannot do its part
	AdvertiseAddr string             `json:"peer,omitempty"`     // where the others reach it, as far as it knows
	ObservedAddr  string             `json:"found,omitempty"`    // where it has found the other one, see foundAt
}

func (n *Node) ownHello(to string) helloMessage {
	s := n.State()
	h := helloMessage{Meta: n.opts.Meta, FeatureLevel: n.level(), Index: s.Index, Digest: s.Digest(), RTT: n.rtts.shortest(), QuorumGap: n.lastGap(), Impaired: n.selfImpaired(), AdvertiseAddr: n.transport.addr, ObservedAddr: n.foundAt(to)}
	h.Term = s.Term
	h.Disputed = n.disputed.Load()
	h.Hashes = n.fsm.fingerprints.recentHashes()
	h.Processes = n.peers.processes()
	list := n.trust.current()
	if h.TrustIndex = list.Index; n.peers.get(to).trustIndex < list.Index {
		h.Trust = list
	}
	if now, sure := n.elapsed.at(time.Now()); sure {
		h.Elapsed = now
	}
	return h
}

// exchangeHellos exchanges hellos until ctx ends. It carries what the members
// publish about themselves and finds states that have come apart.
func (n *Node) exchangeHellos(ctx context.Context) {
	for {
		for _, s := range n.servers() {
			name := string(s.ID)
			if name != n.opts.Name {
				// Side by side, so that a silent member does not make the others look old.
				n.background.start(func() {
					if _, err := n.hello(ctx, name); ctx.Err() == nil {
						n.peers.missed(name, err) // silence shows as age
						n.readmit(name)
					}
				})
			}
		}
		n.forgetRemoved()
		n.raiseLevel(ctx)
		if !retry.Sleep(ctx, helloEvery) {
			return
		}
	}
}

// hello makes one exchange with a member and returns its answer, which is also recorded.
func (n *Node) hello(ctx context.Context, name string) (helloMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, helloEvery)
	defer cancel()
	var h helloMessage
	raw, err := json.Marshal(n.ownHello(name))
	if err != nil {
		return h, err
	}
	start := time.Now()
	resp, err := n.links.ask(ctx, name, methodHello, raw)
	if err != nil {
		return h, err
	}
	n.rtts.observe(name, time.Since(start))
	if err := json.Unmarshal(resp, &h); err != nil {
		return h, err
	}
	n.hearHello(name, h)
	return h, nil
}

func (n *Node) answerHello(_ context.Context, from string, req []byte) ([]byte, error) {
	var h helloMessage
	if err := json.Unmarshal(req, &h); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness sent a malformed status message"}
	}
	n.hearHello(from, h)
	return json.Marshal(n.ownHello(from))
}

// hearHello records a hello, whether it came as a call or as an answer: a witness that
// cannot be dialled is still heard.
func (n *Node) hearHello(name string, h helloMessage) {
	if h.Elapsed > 0 {
		n.elapsed.hear(h.Elapsed, time.Now(), true)
	}
	if h.Index > 0 {
		// Remembered in order to tell it later, should it come back with less.
		n.peers.noteIndex(name, h.Index, n.ContactAge() < 2*n.opts.ElectionTimeout)
	}
	if n.foundAt(name) != "" { // clients are sent there when the leader has agreed
		h.Meta = n.peers.get(name).Meta
	}
	peer, _ := n.addressOf(name)
	if err := n.peers.heard(name, peer, h, n.State().Index); err != nil {
		n.opts.Log.Warn("cannot save the address and status of another witness in the data directory", "witness", name, "err", err)
	}
	n.compareFingerprints(name, &h)
	n.learnProcesses(h.Processes)
	if h.Trust != nil {
		n.adoptTrustList(h.Trust, false)
	}
}

// forgetRemoved forgets what was known of witnesses that are no members.
func (n *Node) forgetRemoved() {
	r := n.rt()
	// A witness that joins has no membership yet, and would forget everybody.
	if r == nil || len(r.GetConfiguration().Configuration().Servers) == 0 {
		return
	}
	n.rtts.forget(n.isMember)
	if err := n.peers.forget(n.isMember); err != nil {
		n.opts.Log.Warn("cannot delete the saved information about removed witnesses", "err", err)
	}
}

// rememberCluster writes down to which cluster this witness belongs, as soon as it
// knows: that does not change any more.
func (n *Node) rememberCluster(ctx context.Context) {
	for {
		// The channel before the state, or a change between the two would be missed.
		changed := n.Changed()
		now := n.State().ClusterID
		if n.opts.DataDir == "" || now != 0 && now == n.clusterID.Load() {
			return
		}
		if now != 0 {
			id := n.id
			id.ClusterID = now
			if err := writeJSON(filepath.Join(n.opts.DataDir, identityFile), id); err != nil {
				n.opts.Log.Warn("cannot save the witness cluster ID in the data directory. This will be retried", "err", err)
			} else {
				n.clusterID.Store(now)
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
