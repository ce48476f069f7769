package syslog

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/entry"
)

func emitEvents(t *testing.T, l *memlog.Node, n int) {
	t.Helper()
	for range n {
		l.Must(t, audit.Note{Kind: audit.NoteResumed, Text: "a note"})
	}
}

// collector is a syslog server that records the sequence numbers of the events that it receives.
type collector struct {
	t    *testing.T
	pem  string
	cert tls.Certificate
	addr string

	mu    sync.Mutex
	seen  []uint64 // seen has the seq parameter of each message.
	conns []net.Conn
	stop  func()
}

func newCollector(t *testing.T) *collector {
	t.Helper()
	ca, key := must.Get(pki.NewCA("siem", time.Hour, time.Now(), "collector"))(t), must.Get(pki.NewKey())(t)
	cert := must.Get(ca.SignWitness("collector", []string{"collector"}, key.Public(), time.Hour, time.Now()))(t)
	c := &collector{
		t:    t,
		pem:  string(ca.PEM()),
		cert: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key},
		addr: ports.Addr(t),
	}
	t.Cleanup(func() { c.stopListening() })
	return c
}

func (c *collector) startListening() {
	c.t.Helper()
	ln := must.Get(tls.Listen("tcp", c.addr, &tls.Config{Certificates: []tls.Certificate{c.cert}}))(c.t)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			c.mu.Lock()
			c.conns = append(c.conns, conn)
			c.mu.Unlock()
			wg.Go(func() { c.readMessages(conn) })
		}
	})
	c.stop = func() { _ = ln.Close(); c.closeConnections(); wg.Wait() }
}

func (c *collector) stopListening() {
	if c.stop != nil {
		c.stop()
	}
	c.stop = nil
}

// closeConnections closes all connections, but keeps listening.
func (c *collector) closeConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	c.conns = nil
}

// readMessages records the sequence number of each length-prefixed message until the connection
// ends.
func (c *collector) readMessages(conn net.Conn) {
	in := bufio.NewReader(conn)
	for {
		var n int
		if _, err := fmt.Fscanf(in, "%d ", &n); err != nil {
			return
		}
		msg := make([]byte, n)
		if _, err := io.ReadFull(in, msg); err != nil {
			return
		}
		_, rest, _ := strings.Cut(string(msg), ` seq="`)
		var seq uint64
		if _, err := fmt.Sscanf(rest, "%d", &seq); err != nil {
			c.t.Errorf("%s: %v", msg, err)
		}
		c.mu.Lock()
		c.seen = append(c.seen, seq)
		c.mu.Unlock()
	}
}

func (c *collector) messageCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.seen)
}

// newLogAndArchive returns a Raft log in which c is the configured collector, and an empty archive.
func newLogAndArchive(t *testing.T, c *collector) (*memlog.Node, *archive.Archive) {
	t.Helper()
	l := memlog.New()
	l.Must(t, entry.Bootstrap{ClusterID: 7, Level: entry.MaxFeatureLevel})
	cfg := witness.Config{
		Collectors: []audit.Collector{{Name: "siem", Address: c.addr, ServerName: "collector", CA: c.pem}},
	}
	l.Must(t, witness.Configure{Config: cfg, By: "anna"})
	a := must.Get(archive.Open(archive.Options{
		Dir:     t.TempDir(),
		Witness: "w1",
		Log:     slog.New(slog.DiscardHandler),
		Sign:    func(*audit.Checkpoint) error { return nil },
	}))(t)
	t.Cleanup(func() { _ = a.Close() })
	return l, a
}

func startForwarder(t *testing.T, l *memlog.Node, a *archive.Archive) (stop func()) {
	t.Helper()
	f := &Forwarder{
		Node:    l,
		Archive: a,
		Log:     slog.New(slog.DiscardHandler),
		Source:  func() archive.Source { return archive.Source{Host: "w1"} },
		// A collector loses events if it needs longer than settle to read them and is then
		// disconnected. The value must be long enough to prevent this on a busy test machine.
		timing: timing{settle: 500 * time.Millisecond, stall: 50 * time.Millisecond, retry: 10 * time.Millisecond},
	}
	return must.Run(t, f.Run)
}

// checkReceived returns an error unless the events from first to last arrived in order. Duplicates
// are allowed.
func (c *collector) checkReceived(first, last uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	want := first
	for _, seq := range c.seen {
		if seq > want {
			return fmt.Errorf("event %d comes before event %d", seq, want)
		}
		if seq == want {
			want++
		}
	}
	if want <= last {
		return fmt.Errorf("event %d does not come", want)
	}
	return nil
}

// TestForwarding checks that all events arrive in order despite broken connections, an unreachable
// collector and a restart of the forwarder.
func TestForwarding(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	c.startListening()
	l, a := newLogAndArchive(t, c)
	stop := startForwarder(t, l, a)
	isDelivered := func() bool {
		s := l.State()
		f := s.CollectorProgress("siem")
		return f.Seq == s.LastEventSeq() && f.Stage == audit.ForwardOK
	}
	emitEvents(t, l, 100)
	lab.WaitFor(t, time.Minute, "a hundred events are taken", isDelivered)
	for range 5 {
		emitEvents(t, l, 50)
		c.closeConnections()
	}
	lab.WaitFor(t, time.Minute, "events are taken over broken connections", isDelivered)
	c.stopListening()
	emitEvents(t, l, 10)
	lab.WaitFor(t, time.Minute, "the absence is an alert", func() bool {
		return l.State().CollectorProgress("siem").Stage == audit.ForwardStalled
	})
	stop()
	for range 30 { // Emit more events than the state keeps.
		emitEvents(t, l, 100)
		must.Get(a.Append(l.State()))(t)
	}
	c.startListening()
	startForwarder(t, l, a)
	lab.WaitFor(t, time.Minute, "what waited in the archive is taken", isDelivered)
	if err := c.checkReceived(2, l.State().LastEventSeq()); err != nil {
		t.Error(err)
	}
}

// TestNotForwarded checks that a Raft follower sends nothing, and that a collector with an
// untrusted certificate receives nothing.
func TestNotForwarded(t *testing.T) {
	t.Parallel()
	c, other := newCollector(t), newCollector(t)
	c.startListening()
	l, a := newLogAndArchive(t, c)
	l.SetLeader("w2")
	stop := startForwarder(t, l, a)
	emitEvents(t, l, 10)
	time.Sleep(2 * pollInterval)
	stop()
	if c.messageCount() > 0 {
		t.Error("a follower sends")
	}
	l.SetLeader("w1")
	cfg := witness.Config{
		Collectors: []audit.Collector{{Name: "siem", Address: c.addr, ServerName: "collector", CA: other.pem}},
	}
	l.Must(t, witness.Configure{Config: cfg, By: "anna"})
	startForwarder(t, l, a)
	lab.WaitFor(t, time.Minute, "another certificate is an alert", func() bool {
		return l.State().CollectorProgress("siem").Stage == audit.ForwardStalled
	})
	if c.messageCount() > 0 {
		t.Error("an unverified collector received events, want none")
	}
}

// prunedArchive is an archive that has deleted the events before from.
type prunedArchive struct{ from uint64 }

func (g prunedArchive) ForEach(first uint64, f func(*entry.Event) error) error {
	for seq := max(first, g.from); seq < 600; seq++ {
		if err := f(&entry.Event{Seq: seq, Severity: entry.SeverityInfo, Kind: "x"}); err != nil {
			return err
		}
	}
	return nil
}

func (prunedArchive) IsNearPruning(uint64) bool { return true }

func TestLostEventsAreReported(t *testing.T) {
	c := newCollector(t)
	c.startListening()
	l, _ := newLogAndArchive(t, c)
	emitEvents(t, l, 3000)
	f := &Forwarder{
		Node:    l,
		Archive: prunedArchive{500},
		Log:     slog.New(slog.DiscardHandler),
		Source:  func() archive.Source { return archive.Source{} },
		timing:  timing{settle: time.Millisecond, stall: time.Hour, retry: time.Hour},
	}
	w := &worker{Forwarder: f, spec: l.State().Config.Collectors[0]}
	must.Run(t, func(ctx context.Context) error { w.run(ctx); return nil })
	lab.WaitFor(t, time.Minute, "the loss is an event", func() bool {
		for _, ev := range l.State().Events(0) {
			if ev.Kind == audit.NoteForward &&
				strings.Contains(ev.Text(), "has missed events. Cause: events 2 to 499 were deleted") {
				return true
			}
		}
		return false
	})
}

func TestUnreadableCA(t *testing.T) {
	w := &worker{
		Forwarder: &Forwarder{},
		spec:      audit.Collector{Address: "127.0.0.1:1", CA: "-----BEGIN CERTIFICATE-----"},
	}
	if _, err := w.dial(t.Context()); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}
