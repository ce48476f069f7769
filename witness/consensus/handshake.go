package consensus

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/quorate/quorate/witness/health"
)

// The first byte on a connection to the peer port says whether it carries Raft or internal calls.
const (
	kindRaft = 'R'
	kindRPC  = 'Q'
)

// maxHandshake limits the number of bytes that an unauthenticated client can make us read.
const maxHandshake = 4 << 10

// handshake is the message that both sides send at the start of every peer connection. It detects
// what hashicorp/raft would not: another cluster, a wrong address, and a witness that has lost its
// disk but still uses its old name.
//
// On the wire, it consists of the kind of the connection (one byte), a length (two bytes, big
// endian) and this JSON. Unknown fields are ignored, so adding one needs no new Version.
type handshake struct {
	Version   int    `json:"v"`
	Cluster   string `json:"cluster"`
	ClusterID uint64 `json:"cluster_id,omitempty"` // ClusterID is 0 while it is not known yet.
	From      string `json:"from"`
	To        string `json:"to,omitempty"` // To is empty if any witness may respond.
	DiskID    string `json:"disk"`         // DiskID identifies the sender's data directory. See identity.
	// RejectReason is set in a response that rejects the connection.
	RejectReason string `json:"refuse,omitempty"`

	// AdvertiseAddr is the address at which the sender claims to be reachable. See move.go.
	AdvertiseAddr string `json:"at,omitempty"`
	// Probe is set if the sender only wants to know which process responds.
	Probe bool `json:"look,omitempty"`

	// Halted is set in the response of a halted witness. Nothing else in that response is recorded.
	Halted  *health.Impairment `json:"halted,omitempty"`
	Binding binding            `json:"binding,omitzero"`

	// StartCount is how often the sender has been started. See bootRecord.
	StartCount uint64 `json:"starts,omitempty"`
	ProcessID  string `json:"run,omitempty"` // ProcessID is a random ID of the sender's process.
	// RollbackResolved is set if the sender was rolled back and has since compared its log with its
	// peers. Earlier observations of the sender no longer apply then.
	RollbackResolved bool `json:"sure,omitempty"`
	// Seen is what the sender last observed of the receiver, which lets the receiver detect its own
	// rollback.
	Seen *lastSeen `json:"seen,omitempty"`
}

const protocolVersion = 2

// writeHandshake writes the kind byte, the length and the JSON of a handshake in a single write.
func writeHandshake(w io.Writer, kind byte, g handshake) error {
	raw, err := json.Marshal(g)
	if err != nil {
		return err
	}
	if len(raw) > maxHandshake {
		return fmt.Errorf("the handshake message is too large. It has %d bytes, and the limit is %d. "+
			"Check for a very long cluster name, witness name or advertised address. "+
			"If there is none, report this as a bug",
			len(raw), maxHandshake)
	}
	buf := []byte{kind}
	buf = binary.BigEndian.AppendUint16(buf, uint16(len(raw)))
	_, err = w.Write(append(buf, raw...))
	return err
}

// readHandshake reads and decodes one handshake. It rejects an unknown kind, an oversized message,
// and a message without a witness name or a disk ID.
func readHandshake(r io.Reader) (kind byte, g handshake, err error) {
	var head [3]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, g, err
	}
	// Raft's msgpack decoder trusts its input, so no data may reach it before these checks pass.
	if head[0] != kindRaft && head[0] != kindRPC {
		return 0, g, fmt.Errorf("the other end of the connection does not speak the witness peer protocol. Check " +
			"that only witnesses use the peer address and port")
	}
	size := binary.BigEndian.Uint16(head[1:])
	if size > maxHandshake {
		return 0, g, fmt.Errorf("the other end of the connection is probably not a witness. Its handshake message "+
			"has %d bytes, but the limit is %d. Check that only witnesses use the peer address and port",
			size, maxHandshake)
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

// checkCompatible returns an error if the witness that own describes must not talk to the sender of
// remote, because the protocol version, the cluster or the names do not fit.
func (own handshake) checkCompatible(remote handshake) error {
	switch {
	case remote.Version != protocolVersion:
		return fmt.Errorf("witness %q uses peer protocol version %d, but witness %q uses version %d. "+
			"Run the same Quorate version on both witnesses", remote.From, remote.Version, own.From, protocolVersion)
	case remote.Cluster != own.Cluster:
		return fmt.Errorf("witness %q belongs to witness cluster %q, but witness %q belongs to %q. Correct the peer "+
			"addresses", remote.From, remote.Cluster, own.From, own.Cluster)
		// A joining witness has no cluster ID yet, and learns it from the log.
	case remote.ClusterID != 0 && own.ClusterID != 0 && remote.ClusterID != own.ClusterID:
		return fmt.Errorf("witnesses %q and %q belong to different witness clusters. "+
			"The clusters have the same name, but different IDs (%x and %x). "+
			"Find out which witness was set up by mistake. Empty its data directory, "+
			"and join that witness to the correct witness cluster",
			remote.From, own.From, remote.ClusterID, own.ClusterID)
	case remote.To != "" && remote.To != own.From:
		return fmt.Errorf("witness %q tried to connect to %q but reached %q. Correct the peer addresses",
			remote.From, remote.To, own.From)
	case remote.From == own.From:
		return fmt.Errorf("two witnesses are named %q. Each witness needs a unique `name` in its witnessd.yaml",
			own.From)
	}
	return nil
}
