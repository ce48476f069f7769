package etcdapi

import (
	"context"
	"io"
	"net/http"

	"google.golang.org/grpc"
)

// onDemand is the body of a gRPC call at the HTTP server. There the library reads whatever comes, each piece into a buffer
// of its own, and no flow control holds the client back. So it gets full buffers, and a message when the service asks for one.
type onDemand struct {
	io.ReadCloser
	asked  chan struct{}
	closed <-chan struct{}
	close  func()
	left   int // bytes of the message that is being read
}

type demandKey struct{}

// readOnDemand returns a request with such a body.
func readOnDemand(r *http.Request) *http.Request {
	open, cancel := context.WithCancel(r.Context())
	body := &onDemand{ReadCloser: r.Body, asked: make(chan struct{}, 1), closed: open.Done(), close: cancel}
	body.asked <- struct{}{}
	r = r.WithContext(context.WithValue(r.Context(), demandKey{}, body))
	r.Body = body
	return r
}

func (b *onDemand) Read(p []byte) (n int, err error) {
	if b.left == 0 {
		var next inbound
		if _, err := io.ReadFull(b.ReadCloser, next.prefix[:]); err != nil {
			return 0, err
		}
		select {
		case <-b.asked:
		case <-b.closed:
			return 0, io.ErrClosedPipe
		}
		n, b.left = copy(p, next.prefix[:]), next.size()
	}
	more, err := io.ReadFull(b.ReadCloser, p[n:min(len(p), b.left)])
	b.left -= n + more
	return n + more, err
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
