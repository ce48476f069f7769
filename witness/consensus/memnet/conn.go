package memnet

import (
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// Conn is one end of an in-memory connection.
type Conn struct {
	net           *Net
	local, remote string
	in, out       *stream
	once          sync.Once
}

var _ net.Conn = (*Conn)(nil)

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) { return c.in.read(b) }

// Write implements net.Conn. It never blocks, because the buffer is unbounded.
func (c *Conn) Write(b []byte) (int, error) { return c.out.write(b) }

// Close closes both directions. The peer reads the remaining data and then gets io.EOF. If the link
// is cut, the peer notices the close only after the link is healed.
func (c *Conn) Close() error {
	c.once.Do(func() {
		c.net.mu.Lock()
		delete(c.net.conns, c)
		c.net.mu.Unlock()
		c.out.closeWrite()
		c.in.closeRead() // This wakes a blocked Read on this end.
	})
	return nil
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return Addr(c.local) }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return Addr(c.remote) }

// SetDeadline implements net.Conn. It affects only reads, because writes never block.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn. It does nothing, because writes never block.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// stream is one direction of a connection.
//
// Readers wait only on a condition variable. In a testing/synctest bubble, time advances when all
// goroutines wait in this way, whereas waiting on a real socket would stop the clock.
type stream struct {
	mu      sync.Mutex
	changed sync.Cond   // changed is signaled when timer fires or one of the fields below changes.
	timer   *time.Timer // timer fires at the next arrival or the read deadline. It may be nil.
	buf     []chunk
	// delay returns the latency of one write. It is nil if there is no delay.
	delay func() time.Duration
	// lastArrival is the arrival time of the last chunk. It keeps the chunks in order.
	lastArrival time.Time
	// held is true while the link is cut, which stops all delivery.
	held        bool
	writeClosed bool // The writer has closed, so EOF follows buf.
	readClosed  bool // The reader has closed.
	deadline    time.Time
}

// chunk is the data of one write.
type chunk struct {
	data      []byte
	arrivesAt time.Time
}

func newStream() *stream {
	s := &stream{}
	s.changed.L = &s.mu
	return s
}

// scheduleArrival returns and records the arrival time of data that is sent now. The time is never
// before the previous arrival, so data stays in order. The caller must hold s.mu.
func (s *stream) scheduleArrival() time.Time {
	now := time.Now()
	if s.delay != nil {
		now = now.Add(s.delay())
	}
	if now.Before(s.lastArrival) {
		now = s.lastArrival
	}
	s.lastArrival = now
	return now
}

// update calls f with the lock held, and then wakes the reader of the stream.
func (s *stream) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.changed.Broadcast()
}

// setHeld suspends or resumes delivery, when the link is cut or healed.
func (s *stream) setHeld(held bool) { s.update(func() { s.held = held }) }

// closeWrite makes the reader get io.EOF after the data that was already written.
func (s *stream) closeWrite() { s.update(func() { s.writeClosed = true; s.scheduleArrival() }) }

// closeRead discards the buffered data and makes further reads fail.
func (s *stream) closeRead()                      { s.update(func() { s.readClosed = true; s.buf = nil }) }
func (s *stream) setDelay(f func() time.Duration) { s.update(func() { s.delay = f }) }
func (s *stream) setDeadline(at time.Time)        { s.update(func() { s.deadline = at }) }

// write queues a copy of b for delivery after the link's delay. It never blocks.
func (s *stream) write(b []byte) (n int, err error) {
	s.update(func() {
		switch {
		case s.writeClosed:
			err = net.ErrClosed
			// A write to a closed peer fails because of a TCP reset, which cannot cross a cut link.
		case s.readClosed && !s.held:
			err = io.ErrClosedPipe
		default:
			s.buf = append(s.buf, chunk{slices.Clone(b), s.scheduleArrival()})
			n = len(b)
		}
	})
	return n, err
}

// read blocks until data arrives, the stream is closed, or the read deadline passes.
func (s *stream) read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		n, wait, err := s.tryRead(b)
		if n > 0 || err != nil {
			return n, err
		}
		if wait >= 0 {
			s.wakeReaderAfter(wait)
		}
		s.changed.Wait()
	}
}

// wakeReaderAfter sets the timer. The timer is never stopped, because a reader that wakes without a
// reason just waits again. The caller must hold s.mu.
func (s *stream) wakeReaderAfter(wait time.Duration) {
	if s.timer != nil {
		s.timer.Reset(wait)
		return
	}
	s.timer = panics.AfterFunc(wait, func() { s.update(func() {}) })
}

// tryRead copies data that has arrived into b, without blocking. If there is none, it returns how
// long to wait for the next arrival or the read deadline. A negative wait means that only a change
// of the stream can end the wait. The caller must hold s.mu.
func (s *stream) tryRead(b []byte) (n int, wait time.Duration, err error) {
	now := time.Now()
	wait = -1
	switch {
	case s.readClosed:
		return 0, 0, net.ErrClosed
	case s.held:
	case len(s.buf) > 0:
		if wait = s.buf[0].arrivesAt.Sub(now); wait > 0 {
			break
		}
		n = copy(b, s.buf[0].data)
		if s.buf[0].data = s.buf[0].data[n:]; len(s.buf[0].data) == 0 {
			s.buf = s.buf[1:]
		}
		return n, 0, nil
	case s.writeClosed:
		// EOF is delayed like data, and arrives after all data.
		if wait = s.lastArrival.Sub(now); wait <= 0 {
			return 0, 0, io.EOF
		}
	}
	if s.deadline.IsZero() {
		return 0, wait, nil
	}
	left := s.deadline.Sub(now)
	if left <= 0 {
		return 0, 0, os.ErrDeadlineExceeded
	}
	if wait < 0 || left < wait {
		wait = left
	}
	return 0, wait, nil
}
