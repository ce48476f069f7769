package valkey

import (
	"crypto/sha256"
	"fmt"
	"os"
	"syscall"

	"github.com/quorate/quorate/internal/atomicfile"
)

// StartRecordFile is a file in the server's data directory. It identifies the last process that the
// agent has started and that came up as a read-only replica. A restarted agent could otherwise not
// report that, and the witnesses would leave the host off after they have fenced it.
const StartRecordFile = "quorate-start"

// startRecord returns the content of StartRecordFile for a process. The start command is included as
// a hash, because it may contain a password.
func (s *server) startRecord(st serverState) string {
	return fmt.Sprintf("%x\n", sha256.Sum256(fmt.Appendf(nil, "%s %q", st.runID(), s.Config.StartCommand)))
}

// writeStartRecord ignores errors, because the server must also start with a full disk. Without the
// record, an operator may later have to power the host on.
func (s *server) writeStartRecord(st serverState) {
	var dataDir syscall.Stat_t
	if syscall.Stat(st.settings["dir"], &dataDir) != nil {
		return
	}
	_ = atomicfile.WriteWith(st.resolvePath(StartRecordFile), []byte(s.startRecord(st)), 0o600, func(f *os.File) error {
		// A backup job may run as the server's user. An agent without root keeps the file as its own.
		_ = f.Chown(int(dataDir.Uid), int(dataDir.Gid))
		return nil
	})
}

// startsReadOnly reports whether this agent or an earlier one has started the process with the
// current start command, and the process came up as a read-only replica.
func (s *server) startsReadOnly(st serverState) bool {
	s.mu.Lock()
	isKnown := s.replicaRunID == st.runID()
	s.mu.Unlock()
	if isKnown || st.settings["dir"] == "" {
		return isKnown
	}
	text, err := os.ReadFile(st.resolvePath(StartRecordFile))
	if err != nil || string(text) != s.startRecord(st) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicaRunID = st.runID() // A later failure of the disk must not change the result.
	return true
}
