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

// onDemand is the request body of a gRPC call. Behind net/http, grpc-go reads and buffers whatever
// arrives, so flow control would never slow a client down. onDemand therefore passes a message on only
// when the service asks for one, and counts it against the memory limit of the client.
type onDemand struct {
	io.ReadCloser
	guest    *connlimit.Conn
	asked    chan struct{}
	ctx      context.Context
	close    func()
	left     int  // The unread bytes of the current message.
	held     int  // The bytes that count against the limit.
	single   bool // The call has exactly one request message.
	messages int
}

type demandKey struct{}

// readOnDemand replaces the body of a request. The caller must release the body after the call.
func readOnDemand(r *http.Request, guest *connlimit.Conn) (*http.Request, *onDemand) {
	ctx, cancel := context.WithCancel(r.Context())
	body := &onDemand{ReadCloser: r.Body, guest: guest, asked: make(chan struct{}, 1), ctx: ctx, close: cancel}
	body.asked <- struct{}{}
	r = r.WithContext(context.WithValue(r.Context(), demandKey{}, body))
	r.Body = body
	return r, body
}

// Read fills p completely unless the message ends, because grpc-go keeps a buffer for each call of Read.
func (b *onDemand) Read(p []byte) (n int, err error) {
	if b.left == 0 {
		var prefix [prefixSize]byte
		if _, err := io.ReadFull(b.ReadCloser, prefix[:]); err != nil {
			return 0, err
		}
		if err := b.admit(binary.BigEndian.Uint32(prefix[1:])); err != nil {
			return 0, err
		}
		n = copy(p, prefix[:])
	}
	more, err := io.ReadFull(b.ReadCloser, p[n:min(len(p), b.left)])
	b.left -= n + more
	return n + more, err
}

// admit waits until the service asks for a message, and reserves memory for it.
func (b *onDemand) admit(length uint32) error {
	if b.messages++; b.single && b.messages > 1 {
		return http2.StreamError{Code: http2.ErrCodeProtocol}
	}
	select {
	case <-b.asked:
	case <-b.ctx.Done():
		return io.ErrClosedPipe
	}
	b.release()
	size := int(min(length, recvBytes)) // grpc-go ends the call if a message is larger.
	if size > smallBytes {
		// Waiting for memory would fill the window of the connection, and stall its lease renewals.
		if !b.guest.TryReserveBytes(size) {
			return http2.StreamError{Code: http2.ErrCodeEnhanceYourCalm} // The client gets ResourceExhausted.
		}
		b.held = size
	}
	b.left = prefixSize + size
	return nil
}

func (b *onDemand) release() {
	if b.held > 0 {
		b.guest.AddBytes(-b.held)
		b.held = 0
	}
}

func (b *onDemand) Close() error {
	b.close()
	return b.ReadCloser.Close()
}

// demanding is the stream of such a call.
type demanding struct {
	grpc.ServerStream
	body *onDemand
}

func (d demanding) RecvMsg(m any) error {
	select {
	case d.body.asked <- struct{}{}:
	default:
	}
	return d.ServerStream.RecvMsg(m)
}
