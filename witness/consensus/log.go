package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// hcLogger passes the warnings and errors of hashicorp/raft to slog. It drops the lower levels,
// which describe every round of the protocol.
type hcLogger struct {
	hclog.Logger // The embedded null logger provides the unused methods for names, levels and writers.
	log          *slog.Logger
	limiter      *logLimiter
}

// logLimiter keeps Raft from flooding the log. On a witness that is isolated for a day or a month,
// Raft logs an error every second, and logs are kept on SD cards that wear out. The same message
// about the same peer is therefore logged once per logRepeatInterval, with a repeat count.
type logLimiter struct {
	mu    sync.Mutex
	lines map[string]*loggedMessage
}

// loggedMessage records when a message was last logged.
type loggedMessage struct {
	at         time.Time
	suppressed int // suppressed counts the repeats since then.
}

const (
	logRepeatInterval  = time.Minute
	maxTrackedMessages = 100 // maxTrackedMessages limits the number of distinct messages that are remembered.
)

// shouldLog reports whether the message with this key is to be logged now. If so, it also returns
// how often the message was suppressed since it was last logged.
func (s *logLimiter) shouldLog(key string, now time.Time) (suppressed int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.lines[key]; last != nil && now.Sub(last.at) < logRepeatInterval {
		last.suppressed++
		return 0, false
	} else if last != nil {
		suppressed = last.suppressed
	}
	// Forgetting all messages is good enough. It only costs one extra line for each of them.
	if len(s.lines) >= maxTrackedMessages {
		clear(s.lines)
	}
	s.lines[key] = &loggedMessage{at: now}
	return suppressed, true
}

var _ hclog.Logger = hcLogger{}

func newHCLogger(log *slog.Logger) hclog.Logger {
	return hcLogger{Logger: hclog.NewNullLogger(), log: log, limiter: &logLimiter{lines: map[string]*loggedMessage{}}}
}

// Log implements hclog.Logger. It passes warnings and errors to slog, and suppresses repeats.
func (l hcLogger) Log(level hclog.Level, msg string, args ...any) {
	// A commit notification can overtake its entry, which is harmless. If a follower really lacks
	// entries, the leader logs that.
	if level < hclog.Warn || msg == "failed to get previous log" {
		return
	}
	slogLevel := slog.LevelWarn
	if level >= hclog.Error {
		slogLevel = slog.LevelError
	}
	key := msg
	for i, a := range args {
		// Package slog does not know hclog's lazy formats, and its JSON handler does not call
		// String.
		switch a := a.(type) {
		case hclog.Format:
			args[i] = fmt.Sprintf(a[0].(string), a[1:]...)
		case fmt.Stringer:
			args[i] = a.String()
		}
		// Only the peer distinguishes messages with the same text. Other arguments, such as terms
		// and errors, change from one message to the next.
		if i%2 == 1 && slices.Contains([]any{"target", "peer", "server-id", "from"}, args[i-1]) {
			key += fmt.Sprint(" ", args[i])
		}
	}
	suppressed, ok := l.limiter.shouldLog(key, time.Now())
	if !ok {
		return
	}
	if suppressed > 0 {
		args = append(args, "repeated", suppressed)
	}
	if strings.HasSuffix(msg, " to") { // Raft leaves it to an attribute to complete the sentence.
		msg += " another witness"
	}
	l.log.Log(context.Background(), slogLevel, "raft: "+msg, args...)
}

func (l hcLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l hcLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }
func (hcLogger) IsWarn() bool                    { return true }
func (hcLogger) IsError() bool                   { return true }

// With implements hclog.Logger. The derived logger shares the limiter, so that it does not get a
// rate limit of its own.
func (l hcLogger) With(args ...any) hclog.Logger {
	return hcLogger{Logger: l.Logger, log: l.log.With(args...), limiter: l.limiter}
}
func (l hcLogger) Named(string) hclog.Logger      { return l }
func (l hcLogger) ResetNamed(string) hclog.Logger { return l }
