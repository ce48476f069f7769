// Package logqueue keeps a blocked log from stopping a program.
//
// A write to standard error blocks when its reader is slow, as journald is on a stalled disk. A
// witness or an agent that waited for that write would stop renewing leases.
package logqueue

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/panics"
)

const (
	// maxWait is how long all callers together wait for their lines in one second. They wait so
	// that the last lines before a crash are not lost while the log is healthy.
	maxWait = 50 * time.Millisecond
	// maxQueuedBytes holds several thousand lines.
	maxQueuedBytes = 2 << 20
	flushTimeout   = 2 * time.Second
)

// busyQueues counts the queues of this process that have unwritten lines.
var busyQueues atomic.Int32

// NewLogger is like [escape.NewLogger], but queues the lines while the output is slow. If the queue
// is full, it drops the oldest lines and later logs their number. Call [Flush] before the program
// exits.
func NewLogger(to io.Writer, level slog.Level, json bool) *slog.Logger {
	return escape.NewLogger(&queue{to: to, direct: escape.NewLogger(to, slog.LevelWarn, json)}, level, json)
}

// Flush waits up to two seconds until all loggers have written their queued lines, and then calls
// printLast. If lines are still queued, it limits that call too, so that the program can exit.
func Flush(printLast func()) {
	for start := time.Now(); busyQueues.Load() > 0; time.Sleep(10 * time.Millisecond) {
		if time.Since(start) >= flushTimeout {
			runAndWait(flushTimeout, printLast)
			return
		}
	}
	printLast()
}

// runAndWait runs f in the background, and returns when f has ended or the limit has passed.
func runAndWait(limit time.Duration, f func()) {
	done := make(chan struct{})
	panics.Go(func() {
		defer close(done)
		f()
	})
	select {
	case <-done:
	case <-time.After(limit):
	}
}

type queue struct {
	to     io.Writer
	direct *slog.Logger // direct bypasses the queue. Only the draining goroutine uses it.

	// Only Write uses these fields, and slog never calls it concurrently.
	periodStart time.Time
	waited      time.Duration

	mu       sync.Mutex
	lines    [][]byte
	size     int // size is the total length of lines in bytes.
	dropped  int
	draining bool
}

// Write queues one line. It does not wait if an earlier line is still unwritten.
func (q *queue) Write(line []byte) (int, error) {
	if wasIdle := q.push(bytes.Clone(line)); !wasIdle {
		return len(line), nil
	}
	start := time.Now()
	if start.Sub(q.periodStart) >= time.Second {
		q.periodStart = start
		q.waited = 0
	}
	busyQueues.Add(1)
	runAndWait(maxWait-q.waited, func() {
		defer busyQueues.Add(-1)
		q.drain()
	})
	q.waited += time.Since(start)
	return len(line), nil
}

// push adds a line. If wasIdle is true, the caller must start draining the queue.
func (q *queue) push(line []byte) (wasIdle bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 && q.size+len(line) > maxQueuedBytes {
		q.removeOldestLocked()
		q.dropped++
	}
	q.lines = append(q.lines, line)
	q.size += len(line)
	wasIdle = !q.draining
	q.draining = true
	return wasIdle
}

// pop returns the oldest line, and how many lines were dropped before it. If ok is false, the queue
// is empty and the caller must stop draining it.
func (q *queue) pop() (line []byte, dropped int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		q.draining = false
		return nil, 0, false
	}
	dropped = q.dropped
	q.dropped = 0
	return q.removeOldestLocked(), dropped, true
}

func (q *queue) removeOldestLocked() []byte {
	line := q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.size -= len(line)
	return line
}

func (q *queue) drain() {
	for {
		line, dropped, ok := q.pop()
		if !ok {
			return
		}
		if dropped > 0 {
			q.direct.Warn("some log lines were lost, because the log output was too slow. "+
				"Check journald, the console or the disk that receives this log", "lost_lines", dropped)
		}
		_, _ = q.to.Write(line) // There is no other place to report this error.
	}
}
