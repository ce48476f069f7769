package witness

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// Restore turns the state of a witness cluster, as a backup or a single survivor
// has it, into the first one of a new cluster. It is applied before that cluster
// has a log, and never proposed. Its index is that of [State.RestoreIndex], from which
// all epochs and the revision of the keys go on: nobody has seen these, whatever was
// decided since the state was written. What the state says of holders is old, so
// nobody is one any more; docs/dev/witness-lifecycle.md has the reason for each part.
type Restore struct {
	ClusterID uint64 `json:"id"` // new: witnesses of the old cluster are refused
	Level     int    `json:"level"`
	Source    string `json:"from"` // what it was made from, in words
	By        string `json:"by,omitempty"`
	// LostWitnesses names the witnesses that a survivor goes on without; their names are
	// retired. Nil: everything is new, and so are the names.
	LostWitnesses []string `json:"lost,omitempty"`
	// DataKeys are the data keys, sealed to the first witness of the new cluster.
	DataKeys  []secret.DataKey `json:"keys,omitempty"`
	Node      string           `json:"node,omitempty"`
	PublicKey string           `json:"public,omitempty"` // key of Node
}

func (Restore) CommandName() string { return "reborn" }

func (tx *applier) restore(c Restore) {
	if c.ClusterID == 0 || c.ClusterID == tx.State.ClusterID || tx.State.ClusterID == 0 {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a restore requires the state of a witness cluster and a new cluster ID")
		return
	}
	entry.MustSupportLevel(c.Level)
	if tx.State.HighestRevisionOrEpoch() >= tx.Entry.Index {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"a restore requires a Raft index above every epoch and revision of the restored state")
		return
	}
	old := tx.State.ClusterID
	tx.State.ClusterID, tx.State.FeatureLevel, tx.State.Incarnation = c.ClusterID, max(tx.State.FeatureLevel, c.Level), tx.State.Incarnation+1
	tx.Emit(entry.Event{
		Kind: "restored", Severity: entry.SeverityAlert,
		Message: message.New("log.restored",
			"old_id", fmt.Sprintf("%016x", old), "id", fmt.Sprintf("%016x", c.ClusterID),
			"incarnation", tx.State.Incarnation+1, "source", c.Source, "by", c.By, "epoch", tx.Entry.Index),
	})
	for _, s := range subjects {
		if s.restore != nil {
			s.restore(tx, &c)
		}
	}
}

// firstDay is where the numbers of [Beginning] are counted from. It never changes.
var firstDay = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// RestoreIndex returns the index of the entry with which a state begins a new life, see
// [Restore], when the wall clock says now: the revision of the keys and all epochs go
// on from the same number. It depends on the clock alone, and not on the state: a
// backup that is restored twice, or an older one after a newer one, has to begin
// above what was decided meanwhile, and nothing but time is known to have risen.
// The error says what is wrong with the clock; wall times are Unix milliseconds.
func (s *State) RestoreIndex(now time.Time, made int64) (uint64, error) {
	show := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	if last := time.UnixMilli(max(made, s.Wall)); now.Before(last.Add(-time.Minute)) { // clocks differ a little
		return 0, fmt.Errorf("cannot restore, because the clock (%s) is too early. The backup contains a later time (%s). "+
			"Quorate derives epochs (the numbers of successive primaries) and DNS serials from the time, and they must not go backward. "+
			"Set the clock, or pass the time with --clock", show(now), show(last))
	}
	index := uint64(max(0, now.Sub(firstDay)/(time.Second/zone.SerialsPerSecond)))
	top := max(s.Index, s.HighestRevisionOrEpoch())
	if index > top {
		return index, nil
	}
	reached := firstDay.Add(time.Duration(top) * (time.Second / zone.SerialsPerSecond))
	return 0, fmt.Errorf("cannot restore, because the clock (%s) is too early. "+
		"Quorate derives epochs (the numbers of successive primaries) and DNS serials from the time, and they must not go backward. "+
		"The backup has higher values, because an earlier restore ran with a clock that was ahead. "+
		"Pass a time of %s or later with --clock", show(now), show(reached.Add(time.Second)))
}
