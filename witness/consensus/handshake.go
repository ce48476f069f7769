package consensus

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/quorate/quorate/witness/health"
)

// The first byte of a connection to the peer port says what it is for.
const (
	kindRaft = 'R'
	kindRPC  = 'Q'
)

// maxHandshake bounds what a stranger can make us read.
const maxHandshake = 4 << 10

// handshake opens every connection, in both directions. It keeps apart what
// hashicorp/raft would mix: other clusters, wrong addresses, and a witness that
// lost its disk and still uses its old name.
//
// On the wire it is the kind of the connection (one byte), a length (two bytes, big
// endian) and this JSON. Unknown fields are ignored, so new ones need no new Version.
type handshake struct {
	Version      int    `json:"v"`
	Cluster      string `json:"cluster"`
	ClusterID    uint64 `json:"cluster_id,omitempty"` // 0 = not known yet
	From         string `json:"from"`
	To           string `json:"to,omitempty"`     // empty = whoever listens there
	DiskID       string `json:"disk"`             // see identity
	RejectReason string `json:"refuse,omitempty"` // in an answer: why the connection ends here

	AdvertiseAddr string `json:"at,omitempty"`   // where it says that it is reached, see move.go
	Probe         bool   `json:"look,omitempty"` // it only wants to know who answers

	// Halted is set in the response of a halted witness. Nothing else in that response is recorded.
	Halted  *health.Impairment `json:"halted,omitempty"`
	Binding binding            `json:"binding,omitzero"`

	StartCount       uint64    `json:"starts,omitempty"` // how often this witness was started, see bootRecord
	ProcessID        string    `json:"run,omitempty"`    // of this process
	RollbackResolved bool      `json:"sure,omitempty"`   // it went back and has asked: what was seen of it before is void
	Seen             *lastSeen `json:"seen,omitempty"`   // what was seen of the other one
}

const protocolVersion = 1

func writeHandshake(w io.Writer, kind byte, g handshake) error {
	raw, err := json.Marshal(g)
	if err != nil {
		return err
	}
	if len(raw) > maxHandshake {
		return fmt.Errorf("the handshake message between two witnesses has %d bytes, but the limit is %d", len(raw), maxHandshake)
	}
	buf := []byte{kind}
	buf = binary.BigEndian.AppendUint16(buf, uint16(len(raw)))
	_, err = w.Write(append(buf, raw...))
	return err
}

func readHandshake(r io.Reader) (kind byte, g handshake, err error) {
	var head [3]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, g, err
	}
	// The msgpack decoder of Raft trusts its input: nothing reaches it before this has
	// passed.
	if head[0] != kindRaft && head[0] != kindRPC {
		return 0, g, fmt.Errorf("a client that is not a witness connected to the peer port (first byte 0x%02x). Check which port the client uses", head[0])
	}
	size := binary.BigEndian.Uint16(head[1:])
	if size > maxHandshake {
		return 0, g, fmt.Errorf("the handshake message between two witnesses has %d bytes, but the limit is %d", size, maxHandshake)
	}
	raw := make([]byte, size)
	if _, err := io.ReadFull(r, raw); err != nil {
		return 0, g, err
	}
	if err := json.Unmarshal(raw, &g); err != nil {
		return 0, g, fmt.Errorf("another witness sent an invalid handshake message: %w", err)
	}
	if g.From == "" || g.DiskID == "" {
		return 0, g, errors.New("the handshake message from another witness has no witness name or disk ID")
	}
	return head[0], g, nil
}

// accepts says why the node described by own must not talk to the one that
// sent g, or returns nil.
func (own handshake) accepts(g handshake) error {
	switch {
	case g.Version != protocolVersion:
		return fmt.Errorf("witness %q uses peer protocol version %d, but witness %q uses version %d. "+
			"Run the same Quorate version on both witnesses", g.From, g.Version, own.From, protocolVersion)
	case g.Cluster != own.Cluster:
		return fmt.Errorf("witness %q belongs to witness cluster %q, but witness %q belongs to %q. Correct the peer addresses", g.From, g.Cluster, own.From, own.Cluster)
	// A witness that joins has no id yet, and learns it from the log.
	case g.ClusterID != 0 && own.ClusterID != 0 && g.ClusterID != own.ClusterID:
		return fmt.Errorf("witnesses %q and %q belong to different witness clusters. "+
			"The clusters have the same name, but different IDs (%x and %x). "+
			"Empty the data directory of the witness that was set up by mistake, and join it to the correct witness cluster", g.From, own.From, g.ClusterID, own.ClusterID)
	case g.To != "" && g.To != own.From:
		return fmt.Errorf("witness %q tried to connect to %q but reached %q. Correct the peer addresses", g.From, g.To, own.From)
	case g.From == own.From:
		return fmt.Errorf("two witnesses are named %q. Each witness needs a unique `name` in its witnessd.yaml", own.From)
	}
	return nil
}
