package witness

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// Restore is the command that turns the state of an old witness cluster, taken from a backup or
// from a single surviving witness, into the first state of a new witness cluster. It is applied
// before the new cluster has a Raft log, and is never proposed.
//
// The index of its entry comes from [State.RestoreIndex]. All epochs (the numbers of successive
// primaries) and the etcd revision continue from that index. No client has seen such high values,
// whatever was decided after the state was saved.
//
// The saved primaries may be out of date, so every cluster is left without a primary.
// docs/dev/witness-lifecycle.md gives the reason for each change.
type Restore struct {
	ClusterID uint64 `json:"id"` // ClusterID must be new, so that witnesses of the old cluster are refused.
	// FeatureLevel is the lowest feature level of the new cluster.
	FeatureLevel int    `json:"level"`
	Source       string `json:"from"` // Source describes where the state came from, for the event.
	By           string `json:"by,omitempty"`
	// LostWitnesses names the witnesses without which a survivor continues. Their names are
	// retired. It is nil if all witnesses are new, including their names.
	LostWitnesses []string `json:"lost,omitempty"`
	// DataKeys are the keys that encrypt secrets, each encrypted for the first witness of the new
	// cluster.
	DataKeys  []secret.DataKey `json:"keys,omitempty"`
	Node      string           `json:"node,omitempty"`
	PublicKey string           `json:"public,omitempty"` // PublicKey is the public key of the witness Node.
}

// CommandName implements [entry.Command].
func (Restore) CommandName() string { return "reborn" }

// applyRestore starts a new incarnation of the state under a new cluster ID, and lets every feature
// reset what may be out of date.
//
// It refuses an entry whose index is not above every epoch and revision in the state. Otherwise the
// epoch of an old primary could look as new as that of its successor.
func (tx *applier) applyRestore(c Restore) {
	if tx.State.ClusterID == 0 {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"nothing was restored, because the saved data is incomplete. "+
				"It lacks the ID of the witness cluster that it came from. Restore from another backup")
		return
	}
	if c.ClusterID == 0 || c.ClusterID == tx.State.ClusterID {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"nothing was restored, because of an internal error. "+
				"Quorate did not generate a new ID for the restored witness cluster. Run the command again")
		return
	}
	entry.MustSupportLevel(c.FeatureLevel)
	if tx.State.HighestRevisionOrEpoch() >= tx.Entry.Index {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"nothing was restored, because of an internal error. "+
				"Quorate chose a Raft index that is too low for the restored data. Report this bug")
		return
	}
	oldClusterID := tx.State.ClusterID
	tx.State.ClusterID = c.ClusterID
	tx.State.FeatureLevel = max(tx.State.FeatureLevel, c.FeatureLevel)
	tx.State.Incarnation++
	tx.Emit(entry.Event{
		Kind: "restored", Severity: entry.SeverityAlert,
		Message: message.New("log.restored",
			"old_id", fmt.Sprintf("%016x", oldClusterID), "id", fmt.Sprintf("%016x", c.ClusterID),
			"incarnation", tx.State.Incarnation+1, "source", c.Source, "by", c.By, "epoch", tx.Entry.Index),
	})
	for _, f := range features {
		if f.restore != nil {
			f.restore(tx, &c)
		}
	}
}

// restoreIndexOrigin is the time from which [State.RestoreIndex] counts. It must never change.
var restoreIndexOrigin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// RestoreIndex returns the Raft log index for a [Restore] of this state at the wall-clock time now.
// The etcd revision and all epochs continue from that index. backupWall is the time of the backup
// in Unix milliseconds.
//
// The index depends only on the clock, not on the state. A backup may be restored twice, or an
// older backup after a newer one. The index must still exceed everything that was decided in
// between, and only time is known to have advanced.
//
// It returns an error if the clock is earlier than the state, or too early to give a high enough
// index.
func (s *State) RestoreIndex(now time.Time, backupWall int64) (uint64, error) {
	format := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	last := time.UnixMilli(max(backupWall, s.Wall))
	if now.Before(last.Add(-time.Minute)) { // Allow for a small difference between clocks.
		return 0, fmt.Errorf("cannot restore, because the clock is behind the time of the backup. The clock shows "+
			"%s, but the backup is from %s. Correct the system clock, or pass the current time with "+
			"--clock", format(now), format(last))
	}
	// The index grows by SerialsPerSecond for each second of wall time. No witness cluster commits
	// entries that fast, so the result is above every index that an earlier cluster has reached.
	index := uint64(max(0, now.Sub(restoreIndexOrigin)/(time.Second/zone.SerialsPerSecond)))
	highest := max(s.Index, s.HighestRevisionOrEpoch())
	if index > highest {
		return index, nil
	}
	reached := restoreIndexOrigin.Add(time.Duration(highest) * (time.Second / zone.SerialsPerSecond))
	return 0, fmt.Errorf("cannot restore, because the clock (%s) is behind the time of a previous restore. "+
		"Restoring now would make DNS serial numbers go backward. If the clock is wrong, correct it. If it is "+
		"right, the previous restore may have used a future time. In that case, pass `--clock %s`",
		format(now), format(reached.Add(time.Second)))
}
