package drill

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// authorQuorate is the author of a note that no single witness or user has caused.
const authorQuorate = "quorate"

// RecordTestAlertDelivery records the delivery of a test alert in the report of a running drill.
// via names the witness from which the receiver accepted the alert. It is empty if the delivery
// failed.
func (tx Tx) RecordTestAlertDelivery(execution uint64, receiver, via string) {
	d := tx.State
	e := d.recoveryState.Execution(execution)
	if e == nil || !e.IsOpen() {
		return
	}
	elapsed := d.clusters.Elapsed().Sub(e.Started)
	d.notes = append(slices.Clip(d.notes), Note{
		ReportID: execution,
		Kind:     NoteObservation,
		Text: message.New("drill.test-alert", "receiver", receiver, "accepted", via != "", "elapsed_seconds",
			elapsed),
		Who:  entry.Attribution{By: cmp.Or(via, authorQuorate)},
		Wall: d.clusters.Wall,
	})
}
