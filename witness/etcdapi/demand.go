package etcdapi

import (
	"context"
	"encoding/binary"
	"io"
	"net/http"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/connlimit"
)

// prefixSize is the size of the flag and the length that precede each gRPC message.
const prefixSize = 5

// onDemandBody is the request body of a gRPC call. Behind net/http, grpc-go reads and buffers
// everything that arrives, so flow control would never slow a client down. onDemandBody therefore
// passes a message on only when the service requests one, and counts it against the memory limit of
// the client.
type onDemandBody struct {
	io.ReadCloser
	conn *connlimit.Conn
	// requested signals that the service is ready for the next message.
	requested     chan struct{}
	ctx           context.Context
	cancel        func()
	unread        int  // unread is the number of unread bytes of the current message.
	reserved      int  // reserved is the number of bytes that count against the memory limit.
	singleMessage bool // singleMessage is true if the call has exactly one request message.
	// messages is the number of messages that have arrived.
	messages int
}

// onDemandBodyKey is the context key of the *onDemandBody of a call.
type onDemandBodyKey struct{}

// readOnDemand returns a copy of the request whose body is an onDemandBody. The first message is
// read without a request from the service. The caller must call releaseMemory on the body after the
// call.
func readOnDemand(r *http.Request, conn *connlimit.Conn) (*http.Request, *onDemandBody) {
	ctx, cancel := context.WithCancel(r.Context())
	body := &onDemandBody{ReadCloser: r.Body, conn: conn, requested: make(chan struct{}, 1), ctx: ctx, cancel: cancel}
	body.requested <- struct{}{}
	r = r.WithContext(context.WithValue(r.Context(), onDemandBodyKey{}, body))
	r.Body = body
	return r, body
}

// Read fills p completely unless the message ends, because grpc-go keeps a buffer for each call of
// Read.
func (b *onDemandBody) Read(p []byte) (n int, err error) {
	if b.unread == 0 {
		var prefix [prefixSize]byte
		if _, err := io.ReadFull(b.ReadCloser, prefix[:]); err != nil {
			return 0, err
		}
		if err := b.admitMessage(binary.BigEndian.Uint32(prefix[1:])); err != nil {
			return 0, err
		}
		n = copy(p, prefix[:])
	}
	more, err := io.ReadFull(b.ReadCloser, p[n:min(len(p), b.unread)])
	b.unread -= n + more
	return n + more, err
}

// admitMessage waits until the service requests a message, and reserves memory for a message of the
// given length. It returns an error if the client has no memory left, or sends a second message in
// a call that allows only one.
func (b *onDemandBody) admitMessage(length uint32) error {
	if b.messages++; b.singleMessage && b.messages > 1 {
		return http2.StreamError{Code: http2.ErrCodeProtocol}
	}
	select {
	case <-b.requested:
	case <-b.ctx.Done():
		return io.ErrClosedPipe
	}
	b.releaseMemory()
	size := int(min(length, maxRecvBytes)) // grpc-go ends the call if a message is larger.
	// A message of up to smallBytes needs no reservation, because the fixed memory cost of each
	// open call covers it.
	if size > smallBytes {
		// Waiting for memory would fill the window of the connection, and stall its lease renewals.
		if !b.conn.TryReserveBytes(size) {
			return http2.StreamError{Code: http2.ErrCodeEnhanceYourCalm} // The client gets ResourceExhausted.
		}
		b.reserved = size
	}
	b.unread = prefixSize + size
	return nil
}

// releaseMemory returns the memory of the previous message to the client's limit.
func (b *onDemandBody) releaseMemory() {
	if b.reserved > 0 {
		b.conn.AddBytes(-b.reserved)
		b.reserved = 0
	}
}

func (b *onDemandBody) Close() error {
	b.cancel()
	return b.ReadCloser.Close()
}

// onDemandStream is the server stream of a call whose request body is an onDemandBody.
type onDemandStream struct {
	grpc.ServerStream
	body *onDemandBody
}

// RecvMsg allows the body to pass on one more message, and then receives that message.
func (d onDemandStream) RecvMsg(m any) error {
	select {
	case d.body.requested <- struct{}{}:
	default:
	}
	return d.ServerStream.RecvMsg(m)
}
