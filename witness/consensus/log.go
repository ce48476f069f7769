package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// hcLogger hands the warnings and errors of hashicorp/raft to slog. Its lower
// levels describe every round of the protocol and are dropped.
type hcLogger struct {
	hclog.Logger // answers what is not worth answering: names, levels, writers
	log          *slog.Logger
	limiter      *logLimiter
}

// logLimiter keeps Raft from filling the log. A witness that stands alone, for a day or for a
// month, makes it complain every second, and logs are kept on cards that wear out. The same
// complaint about the same peer is logged once in repeatEvery, with how often it came.
type logLimiter struct {
	mu    sync.Mutex
	lines map[string]*repeated
}

type repeated struct {
	at    time.Time
	times int // since then
}

const (
	repeatEvery = time.Minute
	maxSaid     = 100 // different complaints that are kept in mind
)

// again says whether a complaint is to be logged now, and how often it was not.
func (s *logLimiter) again(what string, now time.Time) (before int, yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.lines[what]; last != nil && now.Sub(last.at) < repeatEvery {
		last.times++
		return 0, false
	} else if last != nil {
		before = last.times
	}
	// Forgetting all is good enough: the price is one line too many of each.
	if len(s.lines) >= maxSaid {
		clear(s.lines)
	}
	s.lines[what] = &repeated{at: now}
	return before, true
}

var _ hclog.Logger = hcLogger{}

func newHCLogger(log *slog.Logger) hclog.Logger {
	return hcLogger{Logger: hclog.NewNullLogger(), log: log, limiter: &logLimiter{lines: map[string]*repeated{}}}
}

func (l hcLogger) Log(level hclog.Level, msg string, args ...any) {
	if level < hclog.Warn {
		return
	}
	to := slog.LevelWarn
	if level >= hclog.Error {
		to = slog.LevelError
	}
	about := msg
	for i, a := range args {
		// slog does not know hclog's lazy formats, and its JSON handler does not call
		// String.
		switch a := a.(type) {
		case hclog.Format:
			args[i] = fmt.Sprintf(a[0].(string), a[1:]...)
		case fmt.Stringer:
			args[i] = a.String()
		}
		// Of the arguments only the peer tells complaints apart: terms and errors change
		// from one to the next.
		if i%2 == 1 && slices.Contains([]any{"target", "peer", "server-id", "from"}, args[i-1]) {
			about += fmt.Sprint(" ", args[i])
		}
	}
	before, yes := l.limiter.again(about, time.Now())
	if !yes {
		return
	}
	if before > 0 {
		args = append(args, "repeated", before)
	}
	l.log.Log(context.Background(), to, "raft: "+msg, args...)
}

func (l hcLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l hcLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }
func (hcLogger) IsWarn() bool                    { return true }
func (hcLogger) IsError() bool                   { return true }

// With shares the limiter, or each derived logger would have a budget of its own.
func (l hcLogger) With(args ...any) hclog.Logger {
	return hcLogger{Logger: l.Logger, log: l.log.With(args...), limiter: l.limiter}
}
func (l hcLogger) Named(string) hclog.Logger      { return l }
func (l hcLogger) ResetNamed(string) hclog.Logger { return l }
