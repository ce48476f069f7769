package valkey

import (
	"encoding/json"
	"maps"
	"os"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/api"
)

// CheckpointFile is the file that the driver keeps in the server's data directory.
const CheckpointFile = "quorate-position.json"

// checkpoint records the exact position of a server with an append-only file whose data no longer
// changes, such as a demoted primary. After a restart, the server otherwise knows only the older
// position in its mark (see [positionMark]), and the witnesses would conclude that it has lost
// writes.
//
// The checkpoint applies only while the mark and the size of the append-only file are unchanged.
type checkpoint struct {
	Mark     api.Position `json:"mark"`
	AOFSize  int64        `json:"aof_size"`
	Position api.Position `json:"position"`
	History  string       `json:"history"` // History is the replication ID that the server had.
}

// aofSize returns the size of all parts of the append-only file, or 0 if they cannot be read. The
// value aof_current_size of INFO is not used, because Redis 7.0 counts the first base file only
// after a restart.
func (st serverState) aofSize() (size int64) {
	entries, _ := os.ReadDir(st.resolvePath(st.settings["appenddirname"]))
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			return 0
		}
		size += info.Size()
	}
	return size
}

// readCheckpoint returns the checkpoint of the server's current data. It returns nil if
// there is no checkpoint, or if the data has changed since the checkpoint was written.
func readCheckpoint(st serverState) *checkpoint {
	if !st.hasAOF() || len(st.mark.Position) == 0 || st.settings["dir"] == "" {
		return nil
	}
	var c checkpoint
	text, err := os.ReadFile(st.resolvePath(CheckpointFile))
	if err != nil || json.Unmarshal(text, &c) != nil || len(c.Position) == 0 {
		return nil
	}
	if c.AOFSize == 0 || c.AOFSize != st.aofSize() || !maps.Equal(c.Mark, st.mark.Position) {
		return nil
	}
	return &c
}

// writeCheckpoint records the position of a disconnected replica, unless it is recorded already. It
// does nothing while the data may still change, is not on disk yet, or has no exact position. It
// also needs the mark, the key in which the primary records its position, to which the checkpoint
// is tied.
func writeCheckpoint(st serverState) error {
	receiving := st.isLinkUp() || st.isSyncing() || st.isLoading()
	flushed := st.hasAOF() && st.info.number("aof_buffer_length") == 0
	known := st.hasExactOffset() && len(st.mark.Position) > 0 && st.settings["dir"] != ""
	if receiving || !flushed || !known {
		return nil
	}
	c := checkpoint{Mark: st.mark.Position, AOFSize: st.aofSize(), Position: st.position()}
	c.History = st.currentHistory(c.Position)
	recorded := readCheckpoint(st)
	if c.AOFSize == 0 || recorded != nil && maps.Equal(recorded.Position, c.Position) {
		return nil
	}
	text, _ := json.Marshal(c) // Strings and numbers cannot fail.
	return atomicfile.Write(st.resolvePath(CheckpointFile), text, 0o644)
}
