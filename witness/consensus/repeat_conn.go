package consensus

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
)

const (
	// recentWrites is the number of earlier writes that a repeatConn can refer to.
	recentWrites = 4
	// maxRepeatedWrite is the size in bytes of the longest write that a repeatConn remembers.
	maxRepeatedWrite = 512
)

// repeatConn sends one byte in place of a write that repeats a recent one. The heartbeats of an
// idle leader and their responses never change, and would otherwise be most of the traffic between
// sites. Unlike compression, this needs little memory, and the length of an encrypted message does
// not reveal whether it partly matches a secret.
//
// Each write starts with a uvarint. A value below recentWrites is an index into the history. Any
// other value is recentWrites plus the number of bytes that follow.
//
// One goroutine may read while another writes. The connection is unusable after any error.
type repeatConn struct {
	net.Conn
	sent, received writeHistory

	in        *bufio.Reader
	unread    []byte // unread is the rest of a remembered write.
	remaining uint64 // remaining is the number of bytes of a long write that have not been read yet.
}

// writeHistory holds the latest short writes in one direction. Both ends have the same history.
type writeHistory struct {
	writes [recentWrites][]byte
	oldest int
}

func (h *writeHistory) add(write []byte) {
	h.writes[h.oldest] = write
	h.oldest = (h.oldest + 1) % recentWrites
}

func newRepeatConn(conn net.Conn) *repeatConn {
	return &repeatConn{Conn: conn, in: bufio.NewReader(conn)}
}

// Write implements net.Conn.
func (c *repeatConn) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	var frame []byte
	if i := slices.IndexFunc(c.sent.writes[:], func(old []byte) bool { return bytes.Equal(old, p) }); i >= 0 {
		frame = []byte{byte(i)}
	} else {
		frame = append(binary.AppendUvarint(nil, uint64(recentWrites+len(p))), p...)
		if len(p) <= maxRepeatedWrite {
			c.sent.add(frame[len(frame)-len(p):])
		}
	}
	if _, err := c.Conn.Write(frame); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Read implements net.Conn.
func (c *repeatConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 && c.remaining == 0 {
		if err := c.readHeader(); err != nil {
			return 0, err
		}
	}
	if c.remaining > 0 {
		n, err := c.in.Read(p[:min(uint64(len(p)), c.remaining)])
		c.remaining -= uint64(n)
		return n, err
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// readHeader starts to read the next write, and sets either c.unread or c.remaining.
func (c *repeatConn) readHeader() error {
	header, err := binary.ReadUvarint(c.in)
	switch {
	case err != nil:
		return err
	case header > recentWrites+maxRepeatedWrite:
		c.remaining = header - recentWrites
	case header > recentWrites:
		write := make([]byte, header-recentWrites)
		if _, err := io.ReadFull(c.in, write); err != nil {
			return err
		}
		c.received.add(write)
		c.unread = write
	case header < recentWrites && c.received.writes[header] != nil:
		c.unread = c.received.writes[header]
	default:
		return errors.New("another witness sent a malformed Raft message")
	}
	return nil
}
