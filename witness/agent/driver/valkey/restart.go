package valkey

import (
	"io"
	"maps"
	"os"
	"regexp"
	"strings"
	"syscall"

	"github.com/quorate/quorate/witness/api"
)

const (
	// maxLogTail is how much of the server's log is searched.
	maxLogTail = 256 << 10
	// rewriteStarted is logged when a rewrite of the append-only file begins.
	rewriteStarted = "append only file rewriting started"
	// startSucceeded is logged when a server has loaded its data.
	startSucceeded = "Ready to accept connections"
)

// raiseAfterRestart raises, in place, the position of a former primary that has restarted from its
// append-only file. That position comes from the mark, the key in which a primary records its
// offset. The mark is up to a second older than the data, so the replicas would appear to be ahead.
// No member could then be promoted in maintenance mode, or if the primary was running without a
// synchronous replica.
//
// A primary that synced every write or was shut down cleanly has on disk all that it ever sent, and
// therefore has reached the offset of each replica. Comparing the marks rules out that an older
// file was put in its place.
//
// The result reports whether the server is such a primary. self is this member's name. The caller
// holds s.mu.
func (s *server) raiseAfterRestart(st serverState, position api.Position, self string) (hasAllWrites bool) {
	isFromMark := position[st.afterMarkHistory()] > 0 && st.hasAOF()
	if !isFromMark || st.mark.By != self {
		return false
	}
	if !st.mark.Synced && !wasShutDownAsPrimary(readLogTail(st), st.info["process_id"]) {
		return false
	}
	// A replica that restarts forgets its offset, but a position must never go back. s.raised is
	// the previous result.
	if s.raised.Covers(position) {
		maps.Copy(position, s.raised)
	}
	// Only replicas count whose mark was written by this server and is not ahead of this server's
	// own.
	for _, other := range s.peers {
		mark := other.state.mark
		if other.state.isPrimary() || mark.By != self || !position.Covers(mark.minimalPosition()) {
			continue
		}
		// The replica's mark may still list earlier histories, which this server has dropped since.
		for history, offset := range mark.Position {
			if len(position) < maxHistories {
				position[history] = max(position[history], offset)
			}
		}
		if theirs := other.state.currentPoint(); mark.Position[theirs.history] > 0 {
			position[theirs.history] = max(position[theirs.history], theirs.offset)
		} else if other.state.info.number("master_repl_offset") == 0 {
			// The replica has restarted too. Whatever it has after its mark came from this server.
			position[other.state.afterMarkHistory()] = 1
		}
	}
	if len(position) <= maxHistories {
		s.raised = maps.Clone(position)
	}
	return true
}

// readLogTail returns the end of the server's log file, or "" if there is none.
func readLogTail(st serverState) string {
	// It may be a FIFO.
	f, err := os.OpenFile(st.resolvePath(st.settings["logfile"]), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxLogTail), maxLogTail))
	return string(text)
}

// logLine matches the process ID, the role and the text of a line. Children have the role C.
var logLine = regexp.MustCompile(`(?m)^(\d+):([MS]) (.*)$`)

// wasShutDownAsPrimary reports whether the process before the running one was a primary that wrote
// its whole append-only file and then exited. Only the log records that.
func wasShutDownAsPrimary(log, runningPID string) bool {
	var flushed, exited, failing, repairing bool
	lastPID := ""
	for _, line := range logLine.FindAllStringSubmatch(log, -1) {
		pid := line[1]
		role := line[2]
		text := line[3]
		switch {
		case pid == runningPID:
		case strings.Contains(text, " # WARNING"): // Valkey logs warnings about the system before it daemonizes.
		case pid != lastPID: // The first line of a process is about its start.
			lastPID = pid
			flushed = false
			exited = false
			failing = false
			repairing = false
		case strings.Contains(text, "Calling fsync() on the AOF file"):
			flushed = role == "M"
		case strings.Contains(text, "AOF write error looks solved"):
			failing = false
		case strings.Contains(text, "writing to the AOF file"), strings.Contains(text, "fsync the AOF file"):
			failing = true
			repairing = false
		// If the log is on the disk that was full, it may lack the line about the solved error.
		case strings.Contains(text, rewriteStarted):
			repairing = true
		case strings.Contains(text, "AOF rewrite finished successfully") && repairing:
			failing = false
		case strings.Contains(text, "is now ready to exit"):
			exited = true
		}
	}
	return flushed && exited && !failing
}

// lastLoadFailure returns the last error with which the server has refused to load its data, or ""
// if it has started successfully since. Start uses it to detect a server that keeps restarting
// because it cannot load its data.
func lastLoadFailure(log string) string {
	sinceLastStart := log[max(0, strings.LastIndex(log, startSucceeded)):]
	failures := loadFailure.FindAllString(sinceLastStart, -1)
	if len(failures) == 0 {
		return ""
	}
	return failures[len(failures)-1]
}

var loadFailure = regexp.MustCompile(
	`(Bad file format|Unrecoverable error|Unexpected end of file|Unknown command '.*') ` +
		`reading the append only file.*|Fatal error loading the DB.*`,
)
