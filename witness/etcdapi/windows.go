package etcdapi

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
)

// windows follows the flow control of a client's HTTP/2 connection from outside (RFC
// 9113, 5.2) and ends the connection when the client leaves a window closed for too
// long. The gRPC library itself would keep what such a client does not take: a unary
// call is over for it when its response waits for room, and the next one may come.
//
// It also counts the open streams, and what was sent on them, against the memory of the client.
type windows struct {
	net.Conn
	patience time.Duration
	in, out  frames
	guest    *connlimit.Guest
	grew     bool // by more than a small request, with the last read

	mu      sync.Mutex
	initial int64              // room of a new stream
	whole   window             // of the connection
	streams map[uint32]*window // that have not ended, as the client sees it
	last    uint32             // newest stream
	armed   bool
	closed  bool
	expired *time.Timer
}

// window is the room that the client has given and that is not used.
type window struct {
	room  int64
	since time.Time // when it was used up; zero if there is room

	inbound
	headers int // bytes
	counted int // of these two, beyond a small request
}

const initialWindow = 65535 // RFC 9113, 6.9.2

func newWindows(conn net.Conn, patience time.Duration, guest *connlimit.Guest) *windows {
	w := &windows{
		Conn: conn, guest: guest, patience: patience, in: frames{skip: len(http2.ClientPreface)},
		initial: initialWindow, whole: window{room: initialWindow}, streams: map[uint32]*window{},
	}
	w.in.data = w.data
	w.expired = panics.AfterFunc(patience, w.expire)
	w.expired.Stop()
	return w
}

func (w *windows) Read(p []byte) (int, error) {
	// A library that has begun to read a request cannot be told to stop.
	if w.grew && !w.guest.Await(context.Background(), 0, shareWait) {
		_ = w.Close()
	}
	n, err := w.Conn.Read(p)
	w.mu.Lock()
	w.grew = false
	w.in.feed(p[:n], w.received)
	tooMany := len(w.streams) > 2*streamsPerConn // it was told the limit
	w.mu.Unlock()
	if tooMany {
		_ = w.Close()
	}
	return n, err
}

func (w *windows) Write(p []byte) (int, error) {
	w.mu.Lock()
	w.out.feed(p, w.sent)
	w.mu.Unlock()
	_ = w.SetWriteDeadline(time.Now().Add(w.patience)) // a failure shows in the write
	return w.Conn.Write(p)
}

// Close implements net.Conn.
func (w *windows) Close() error {
	w.mu.Lock()
	w.closed = true // it may still be written to, or expire at this moment
	w.expired.Stop()
	w.mu.Unlock()
	return w.Conn.Close()
}

// received needs the lock.
func (w *windows) received(f *frames) {
	switch f.kind {
	case http2.FrameHeaders, http2.FrameContinuation:
		if f.stream > w.last {
			w.last = f.stream
			w.streams[f.stream] = &window{room: w.initial}
			w.guest.Hold(streamBytes)
		}
		if s := w.streams[f.stream]; s != nil {
			s.headers += f.size
			w.count(s)
		}
	case http2.FrameRSTStream:
		w.end(f.stream)
	case http2.FrameWindowUpdate:
		if len(f.payload) != 4 {
			return
		}
		more := int64(binary.BigEndian.Uint32(f.payload) &^ (1 << 31))
		if f.stream == 0 {
			w.change(&w.whole, more)
		} else if s := w.streams[f.stream]; s != nil {
			w.change(s, more)
		}
	case http2.FrameSettings:
		for b := f.payload; len(b) >= 6; b = b[6:] {
			if http2.SettingID(binary.BigEndian.Uint16(b)) == http2.SettingInitialWindowSize {
				more := int64(binary.BigEndian.Uint32(b[2:])) - w.initial
				w.initial += more
				for _, s := range w.streams {
					w.change(s, more)
				}
			}
		}
	}
}

// sent needs the lock.
func (w *windows) sent(f *frames) {
	if f.kind == http2.FrameData {
		w.change(&w.whole, -int64(f.size))
		if s := w.streams[f.stream]; s != nil {
			w.change(s, -int64(f.size))
			s.unanswered = s.unfinished
			w.count(s)
		}
	}
	if f.kind == http2.FrameRSTStream || (f.kind == http2.FrameData || f.kind == http2.FrameHeaders) && f.flags.Has(http2.FlagDataEndStream) {
		w.end(f.stream)
	}
}

// data needs the lock.
func (w *windows) data(f *frames, p []byte) {
	if s := w.streams[f.stream]; s != nil {
		s.opaque = s.opaque || f.flags.Has(http2.FlagDataPadded)
		s.feed(p)
		w.grew = w.count(s) > 0 || w.grew
	}
}

// count brings up to date what a stream holds, and returns how much more that is.
func (w *windows) count(s *window) int {
	more := max(0, s.headers+s.unanswered-smallBytes) - s.counted
	if s.counted += more; more != 0 {
		w.guest.Hold(more)
	}
	return more
}

func (w *windows) end(stream uint32) {
	if s := w.streams[stream]; s != nil {
		w.guest.Hold(-streamBytes - s.counted)
		delete(w.streams, stream)
	}
}

func (w *windows) change(s *window, by int64) {
	s.room += by
	switch {
	case s.room > 0:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = time.Now()
		if !w.armed && !w.closed {
			w.armed = true
			w.expired.Reset(w.patience)
		}
	}
}

// expire ends the connection if a window has been closed for too long while a stream
// may have something to send, or looks again later.
func (w *windows) expire() {
	w.mu.Lock()
	var oldest time.Time
	note := func(s *window) {
		if !s.since.IsZero() && (oldest.IsZero() || s.since.Before(oldest)) {
			oldest = s.since
		}
	}
	for _, s := range w.streams {
		note(s)
	}
	if len(w.streams) > 0 {
		note(&w.whole)
	}
	left := w.patience - time.Since(oldest)
	// A closed window of the connection is looked at again when there are streams.
	w.armed = !w.closed && (!oldest.IsZero() && left > 0 || oldest.IsZero() && !w.whole.since.IsZero())
	if w.armed {
		w.expired.Reset(max(left, w.patience/4))
	}
	w.mu.Unlock()
	if !oldest.IsZero() && left <= 0 {
		_ = w.Close()
	}
}
