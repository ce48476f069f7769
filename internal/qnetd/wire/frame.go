package wire

import (
	"encoding/binary"
	"errors"
	"io"
)

// readChunkSize is how many bytes a Reader allocates ahead of the data that has arrived, so that a
// peer cannot consume memory by announcing a long message and sending nothing. corosync-qnetd reads
// in chunks of the same size.
const readChunkSize = 1024

// Reader reads frames from a connection. It never reads beyond the end of a frame, so that the
// connection can be handed to TLS after [StartTLS]. It is not safe for concurrent use.
type Reader struct {
	r     io.Reader
	limit int
	skip  uint64 // skip is the number of unread bytes of a rejected frame.
}

// NewReader returns a Reader that accepts frames of at most limit bytes, including the header.
func NewReader(r io.Reader, limit int) *Reader { return &Reader{r: r, limit: limit} }

// Next reads the next frame, whose body then belongs to the caller.
//
// If the header is not acceptable, Next returns [*TooLongError] or [*UnsupportedError]. The next
// call, or [Reader.Skip], discards the rest of that frame. Next returns io.EOF if the stream ends
// between frames, and io.ErrUnexpectedEOF if it ends inside one. After an error of the connection,
// the Reader must not be used again.
func (r *Reader) Next() (Frame, error) {
	if err := r.Skip(); err != nil {
		return Frame{}, err
	}
	var header [HeaderSize]byte
	if _, err := io.ReadFull(r.r, header[:]); err != nil {
		return Frame{}, err
	}
	t, length := Type(binary.BigEndian.Uint16(header[:])), binary.BigEndian.Uint32(header[2:])
	// The sum needs 64 bits, because the announced length may be the largest uint32.
	if total := uint64(length) + HeaderSize; total > uint64(r.limit) {
		r.skip = uint64(length)
		return Frame{}, &TooLongError{Type: t, Length: total, Limit: r.limit}
	}
	if !t.IsKnown() {
		r.skip = uint64(length)
		return Frame{}, &UnsupportedError{Type: t}
	}
	var body []byte
	for left := int(length); left > 0; {
		n := min(left, readChunkSize)
		body = append(body, make([]byte, n)...)
		if _, err := io.ReadFull(r.r, body[len(body)-n:]); err != nil {
			return Frame{}, asUnexpectedEOF(err)
		}
		left -= n
	}
	return Frame{Type: t, Body: body}, nil
}

// ReadMessage combines [Reader.Next] and [Decode], for callers that treat all errors alike.
func (r *Reader) ReadMessage() (Message, error) {
	f, err := r.Next()
	if err != nil {
		return nil, err
	}
	return Decode(f)
}

// Skip discards the rest of a rejected frame. It does nothing if there is no such frame.
func (r *Reader) Skip() error {
	for r.skip > 0 {
		n, err := io.CopyN(io.Discard, r.r, int64(min(r.skip, readChunkSize)))
		r.skip -= uint64(n)
		if err != nil {
			return asUnexpectedEOF(err)
		}
	}
	return nil
}

// asUnexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, for reads inside a frame. The server
// relies on this difference: only a clean end of the stream shows that a client has withdrawn its
// vote.
func asUnexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
