package consensus

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
)

// Internal calls between witnesses are sent as frames. A frame consists of a length (4 bytes), a
// call ID (8 bytes), one header byte, and a payload. In a request, the header byte is the length of
// the method name, and the payload is a timeout in milliseconds (4 bytes), the method name and the
// request. In a response, the header byte is a status, and the payload is the response or an error.
const (
	frameHead = 4 + 8 + 1
	maxFrame  = 32 << 20 // maxFrame is in bytes. Snapshots are never sent in frames.
	maxCalls  = 512      // maxCalls limits the calls in progress on one connection.
)

const (
	statusOK          = 0
	statusError       = 1 // The call was executed or rejected, and an entry.Error follows.
	statusNotExecuted = 2 // The call was certainly not executed, so another witness may be asked.
)

// errNotExecuted means that a request certainly had no effect, so it may be sent again, for example
// to another leader.
var errNotExecuted = errors.New("the request was not executed")

// Handler serves one internal call from the witness named from. An *entry.Error reaches the caller
// unchanged.
type Handler func(ctx context.Context, from string, req []byte) ([]byte, error)

// writeFrame writes a frame with the header byte b and the concatenated parts as its payload. It
// uses a single Write, so that the frame is one TLS record and usually one packet.
func writeFrame(w io.Writer, id uint64, b byte, parts ...[]byte) error {
	size := frameHead - 4
	for _, p := range parts {
		size += len(p)
	}
	if size > maxFrame {
		return fmt.Errorf("a message to another witness was not sent. It has %d bytes, but the limit is %d", size,
			maxFrame)
	}
	buf := make([]byte, 0, size+4)
	buf = binary.BigEndian.AppendUint32(buf, uint32(size))
	buf = binary.BigEndian.AppendUint64(buf, id)
	buf = append(buf, b)
	for _, p := range parts {
		buf = append(buf, p...)
	}
	_, err := w.Write(buf)
	return err
}

// readFrame reads one frame, and returns its call ID, its header byte and its payload.
func readFrame(r io.Reader) (id uint64, b byte, rest []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:4])
	if size < frameHead-4 || size > maxFrame {
		return 0, 0, nil, fmt.Errorf("another witness sent a corrupt message with the invalid length %d", size)
	}
	if size < 4<<10 {
		rest = make([]byte, size-(frameHead-4))
		_, err = io.ReadFull(r, rest)
		return binary.BigEndian.Uint64(head[4:]), head[12], rest, err
	}
	// The buffer grows as data arrives, so that a large length alone cannot make us allocate that
	// much memory.
	var body bytes.Buffer
	if _, err := io.CopyN(&body, r, int64(size-(frameHead-4))); err != nil {
		return 0, 0, nil, err
	}
	return binary.BigEndian.Uint64(head[4:]), head[12], body.Bytes(), nil
}

// serveCalls serves the calls on one connection until it ends.
//
// Calls run concurrently, and responses are sent in any order. While maxCalls are in progress, the
// connection is not read, which slows the caller down.
func serveCalls(conn net.Conn, from string, handler func(method string) Handler) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg panics.Jobs
	// Deferred calls run in reverse order, so the handlers are canceled first and then awaited.
	defer wg.Wait()
	defer cancel()
	out := make(chan struct{}, 1) // out serializes the responses.
	slots := make(chan struct{}, maxCalls)
	answer := func(id uint64, method string, timeout time.Duration, req []byte) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		status, resp := runHandler(ctx, from, method, req, handler(method))
		out <- struct{}{}
		defer func() { <-out }()
		_ = conn.SetWriteDeadline(time.Now().Add(handshakeTimeout))
		if writeFrame(conn, id, status, resp) != nil {
			_ = conn.Close() // This also ends the read loop.
		}
	}
	r := bufio.NewReader(conn)
	for {
		id, b, rest, err := readFrame(r)
		n := int(b)
		if err != nil || len(rest) < 4+n {
			return
		}
		// The request has the caller's remaining time and not a deadline, because the two clocks
		// are unrelated.
		timeout := time.Duration(binary.BigEndian.Uint32(rest)) * time.Millisecond
		method, req := string(rest[4:4+n]), rest[4+n:]
		// With methodTerm, a leader asks for the Raft term to verify its leadership.
		if method == methodTerm {
			answer(id, method, timeout, req) // This handler never blocks, so it needs no goroutine or slot.
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			answer(id, method, timeout, req)
		})
	}
}

// runHandler runs a handler, and returns the status and the payload of the response. It turns every
// failure, including a panic, into a response, so that one bad call does not close the connection
// for the others.
func runHandler(ctx context.Context, from, method string, req []byte, handler Handler) (byte, []byte) {
	if handler == nil {
		return statusError, encodeError(&entry.Error{
			Code: entry.CodeInternal,
			Msg: fmt.Sprintf("the witnesses may run different Quorate versions. One of them does not support the "+
				"internal call %q. Run the same Quorate version on all witnesses", method),
		})
	}
	var resp []byte
	err := panics.Try(func() (err error) {
		resp, err = handler(ctx, from, req)
		return err
	})
	switch {
	case errors.Is(err, errNotExecuted):
		return statusNotExecuted, nil
	case err != nil:
		return statusError, encodeError(err)
	case len(resp) > maxFrame-frameHead:
		return statusError, encodeError(&entry.Error{
			Code: entry.CodeExhausted,
			Msg: fmt.Sprintf("the response is too large to forward between witnesses (%d bytes). Request less data",
				len(resp)),
		})
	}
	return statusOK, resp
}

// encodeError encodes an error as an entry.Error. It keeps the code and the rule, so that a client
// gets the same error from a follower as from the leader.
func encodeError(err error) []byte {
	var e *entry.Error
	if !errors.As(err, &e) {
		e = &entry.Error{Code: entry.CodeInternal, Msg: err.Error()}
	}
	raw, _ := json.Marshal(e) // Plain strings always encode.
	return raw
}

// decodeError returns the error that encodeError has encoded.
func decodeError(raw []byte) error {
	e := new(entry.Error)
	if err := json.Unmarshal(raw, e); err != nil || e.Msg == "" {
		return fmt.Errorf("internal error: cannot decode the error response %q. Report this as a bug", raw)
	}
	return e
}

// callConn is the calling side of a connection, which concurrent calls share.
type callConn struct {
	conn  net.Conn
	write chan struct{} // write serializes the requests.
	done  chan struct{} // done is closed when the connection has ended.

	responses atomic.Uint64 // responses counts the received responses.

	mu sync.Mutex
	// pending holds a channel for each call ID. The channels are buffered, so readResponses never
	// blocks.
	pending map[uint64]chan callResult
	next    uint64
}

type callResult struct {
	status byte
	rest   []byte
}

func newCallConn(conn net.Conn) *callConn {
	return &callConn{
		conn: conn, write: make(chan struct{}, 1), done: make(chan struct{}),
		pending: map[uint64]chan callResult{},
	}
}

// readResponses passes each response to the call that is waiting for it, until the connection ends.
func (c *callConn) readResponses() {
	defer close(c.done)
	defer func() { _ = c.conn.Close() }()
	r := bufio.NewReader(c.conn)
	for {
		id, status, rest, err := readFrame(r)
		if err != nil {
			return
		}
		c.responses.Add(1)
		c.mu.Lock()
		ch := c.pending[id]
		delete(c.pending, id)
		c.mu.Unlock()
		// The channel is nil if the caller has given up. IDs are never reused, so a late response
		// cannot reach another call.
		if ch != nil {
			ch <- callResult{status, rest}
		}
	}
}

// call sends one request and waits for its response. The error wraps errNotExecuted if the request
// certainly had no effect.
func (c *callConn) call(ctx context.Context, method string, req []byte) ([]byte, error) {
	// The call is registered before it is sent, because the response may arrive before this
	// goroutine continues.
	ch := make(chan callResult, 1)
	c.mu.Lock()
	c.next++
	id := c.next
	c.pending[id] = ch
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.pending, id)
		c.mu.Unlock()
	}()
	select {
	case c.write <- struct{}{}:
	case <-c.done:
		return nil, fmt.Errorf("%w: connection lost", errNotExecuted)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNotExecuted, ctx.Err())
	}
	// From here on, the request may reach the peer. The error must not be errNotExecuted unless the
	// peer reports that.
	left := maxCallDuration
	if d, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(d))
	}
	var ms [4]byte
	binary.BigEndian.PutUint32(ms[:], uint32(max(left, 0)/time.Millisecond))
	_ = c.conn.SetWriteDeadline(time.Now().Add(handshakeTimeout))
	err := writeFrame(c.conn, id, byte(len(method)), ms[:], []byte(method), req)
	<-c.write
	if err != nil {
		_ = c.conn.Close() // A partial frame may have been sent.
		return nil, err
	}
	select {
	case r := <-ch:
		switch r.status {
		case statusOK:
			return r.rest, nil
		case statusNotExecuted:
			return nil, errNotExecuted
		default:
			return nil, decodeError(r.rest)
		}
	case <-c.done:
		return nil, errors.New("the connection was lost before the response arrived")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// maxCallDuration limits a call whose caller has set no earlier deadline.
const maxCallDuration = 30 * time.Second
