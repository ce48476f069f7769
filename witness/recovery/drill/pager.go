package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// Paged notes, for the report of the drill that runs as an execution, that a receiver has taken its test alert
// from a witness; without one, that it has not.
func (tx Tx) Paged(execution uint64, receiver, via string) {
	d := tx.State
	if e := d.book.Execution(execution); e != nil && e.Open() {
		d.notes = append(slices.Clip(d.notes), Note{
			Of: execution, Kind: NoteObservation, Who: entry.Attribution{By: textutil.Either(via == "", "the witnesses", "witness "+via)}, Wall: d.clusters.Wall,
			Text: fmt.Sprintf("receiver %s has %staken the test alert after %s", receiver, textutil.Either(via == "", "NOT ", ""), textutil.Span(time.Duration(d.clusters.Elapsed()-e.Began))),
		})
	}
}
