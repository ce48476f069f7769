package valkey

import (
	"context"
	"strings"
)

// rewriteAfterFullDisk makes the server rewrite its append-only file once it can write again after
// a full disk. After a partial write, Redis and Valkey leave a gap of zeros in the file and report
// no further error. The server would then refuse to start
// (findings/redis-full-disk-corrupts-aof.sh).
//
// The repair is also made in maintenance mode, because that is when servers are restarted.
func (s *server) rewriteAfterFullDisk(ctx context.Context, st serverState, findings *report) {
	if !st.hasAOF() {
		return
	}
	isFailing := st.cannotAppend()
	solved := unrepairedWriteError(readLogTail(st))
	// The comparison with s.solvedLine makes each log line cause only one rewrite, and
	// s.damagedRunID remembers the damage until the rewrite has started.
	s.mu.Lock()
	// The disk may have been full only between two checks, or while the agent was not running.
	isNewInLog := solved != "" && solved != s.solvedLine
	if isFailing || isNewInLog {
		s.damagedRunID = st.runID()
	}
	s.solvedLine = solved
	isDamaged := s.damagedRunID == st.runID()
	s.mu.Unlock()
	// A rewrite that is already running may have started before the damage.
	isRewriting := st.info["aof_rewrite_in_progress"] == "1"
	if !isDamaged || isFailing || isRewriting {
		return
	}
	rewrite := command{"BGREWRITEAOF"}
	reply, err := s.queryStale(ctx, st, rewrite)
	if err == nil {
		err = replyError(rewrite, reply)
	}
	if err != nil {
		findings.addWarning("a full disk may have corrupted the append-only file, which could prevent a restart. Run "+
			"BGREWRITEAOF to repair the file. The agent tried that command, but it failed: %v", err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.damagedRunID = ""
}

// unrepairedWriteError returns the last line of a log in which the server reports that it can write
// its append-only file again. It returns "" if a rewrite or a successful start has followed.
func unrepairedWriteError(log string) string {
	at := strings.LastIndex(log, "AOF write error looks solved")
	if at < 0 {
		return ""
	}
	if rest := log[at:]; strings.Contains(rest, rewriteStarted) || strings.Contains(rest, startSucceeded) {
		return ""
	}
	start := strings.LastIndexByte(log[:at], '\n') + 1
	line, _, _ := strings.Cut(log[start:], "\n")
	return strings.Clone(line)
}
