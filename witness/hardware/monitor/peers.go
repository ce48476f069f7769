package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// RPCMethod names the call with which one witness fetches the readings of another.
const RPCMethod = "hardware.readings"

const (
	callTimeout = 5 * time.Second
	// maxReadingsPerCall keeps a response small, because it shares the network with Raft.
	maxReadingsPerCall = 50
)

// reading is the result of one attempt to read the hardware of a host. It is immutable once stored.
type reading struct {
	Host     string `json:"host"`
	Checksum uint32 `json:"checksum"` // Checksum is that of the target.
	Witness  string `json:"witness"`
	// Error is set instead of the remaining fields if nothing could be read.
	Error            string `json:"error,omitempty"`
	IsErrorPermanent bool   `json:"permanent,omitempty"`

	Model   string `json:"model,omitempty"`
	Power   area   `json:"power,omitzero"`
	Storage area   `json:"storage,omitzero"`

	// Age is set only in a response. It replaces endedAt, because the clocks of witnesses differ.
	Age      api.Duration `json:"age"`
	endedAt  time.Time
	sequence uint64 // sequence numbers the readings in the order in which this witness stored them.
}

// exchange is the state of sharing readings with the other witnesses. Monitor.mu guards it.
type exchange struct {
	instance uint64 // instance is random, and tells the other witnesses about a restart.
	sequence uint64 // sequence is that of the reading that was stored last.
	peers    map[string]*peer
}

// peer is the state of fetching readings from one other witness.
type peer struct {
	fetched cursor
	isBusy  bool
}

// cursor identifies the last reading that a witness has fetched from another witness.
type cursor struct {
	Instance uint64 `json:"instance"`
	Sequence uint64 `json:"sequence"`
}

// rpcResponse is the response to [RPCMethod].
type rpcResponse struct {
	Readings []reading `json:"readings,omitempty"`
	Next     cursor    `json:"next"`
}

// storeReading stores a reading, unless its target has changed or a newer reading exists. The
// caller must hold m.mu.
func (m *Monitor) storeReading(r *reading, endedAt time.Time) {
	old := m.readings[r.Host]
	isOutdated := old != nil && !endedAt.After(old.endedAt)
	if isOutdated || !m.isCurrent(r.Host, r.Checksum) {
		return
	}
	m.sequence++
	r.sequence = m.sequence
	r.endedAt = endedAt
	m.readings[r.Host] = r
}

// HandleRPC serves [RPCMethod]. The request is a cursor, and the response holds the next readings.
// It includes those of other witnesses, so that a restarted witness gets its own readings back.
func (m *Monitor) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	var after cursor
	if err := json.Unmarshal(req, &after); err != nil {
		return nil, err
	}
	return json.Marshal(m.readingsAfter(after))
}

// readingsAfter returns the oldest readings that were stored after the cursor.
func (m *Monitor) readingsAfter(after cursor) rpcResponse {
	m.mu.Lock()
	defer m.mu.Unlock()
	if after.Instance != m.instance {
		after = cursor{Instance: m.instance}
	}
	out := rpcResponse{Next: after}
	if after.Sequence == m.sequence {
		return out
	}
	var newer []*reading
	for _, r := range m.readings {
		if r.sequence > after.Sequence {
			newer = append(newer, r)
		}
	}
	slices.SortFunc(newer, func(a, b *reading) int { return cmp.Compare(a.sequence, b.sequence) })
	for _, r := range newer[:min(len(newer), maxReadingsPerCall)] {
		sent := *r
		sent.Age = api.Duration(time.Since(r.endedAt))
		out.Readings = append(out.Readings, sent)
		out.Next.Sequence = r.sequence
	}
	return out
}

// fetchFromPeers starts a call to every other voter that has no call in progress. The caller must
// hold m.mu.
func (m *Monitor) fetchFromPeers(ctx context.Context, voters []string) {
	for _, name := range voters {
		if m.peers[name] == nil {
			m.peers[name] = &peer{}
		}
		if p := m.peers[name]; name != m.Node.Name() && !p.isBusy {
			p.isBusy = true
			after := p.fetched
			m.jobs.Loop(ctx, func() { m.fetchFromPeer(ctx, name, p, after) })
		}
	}
}

// fetchFromPeer fetches and stores the readings that the named witness has stored after a cursor.
func (m *Monitor) fetchFromPeer(ctx context.Context, name string, p *peer, after cursor) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// Ages are subtracted from the time before the call, so that a reading that is passed back and
	// forth never appears newer than it is.
	askedAt := time.Now()
	req, _ := json.Marshal(after) // Encoding two numbers cannot fail.
	raw, err := m.Node.Call(ctx, name, RPCMethod, req)
	var response rpcResponse
	if err == nil {
		err = json.Unmarshal(raw, &response)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p.isBusy = false
	if err != nil {
		return
	}
	p.fetched = response.Next
	for _, r := range response.Readings {
		m.storeReading(&r, askedAt.Add(-r.Age.Std()))
	}
}
