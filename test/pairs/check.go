package pairs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/api"
)

// CheckInvariants heals the pair, and fails the test unless these guarantees were kept:
//
//   - Only the current primary acknowledged writes.
//   - Both members have the same rows.
//   - No acknowledged row was lost. If the service may lose rows (see [Options.CheckReportedLoss]),
//     the witnesses must have reported the loss exactly.
//
// It returns what was lost since the previous check.
func (p *Pair) CheckInvariants(t testing.TB) (loss Loss) {
	t.Helper()
	writes, primaryRows := p.readWritesAndRows(t)
	for _, w := range writes {
		switch {
		case primaryRows[w.Row] && p.knownMissing[w.Row] && w.Acked:
			t.Errorf("row %d was lost, and is back", w.Row)
		case primaryRows[w.Row] || p.knownMissing[w.Row]: // The row exists, or was counted earlier.
		case w.Acked:
			loss.Acked = append(loss.Acked, w.Row)
			p.knownMissing[w.Row] = true
		default:
			loss.Indeterminate = append(loss.Indeterminate, w.Row)
			p.knownMissing[w.Row] = true
		}
	}
	loss.Diverged = p.divergedRows
	p.divergedRows = nil
	if p.CheckReportedLoss == nil && len(loss.Acked) > 0 {
		t.Errorf("acknowledged rows are lost: %v", loss.Acked)
	}
	lab.Wait(t, lab.DefaultTimeout/4, "the loss to be printed exactly", func(ctx context.Context) error {
		if err := p.readEvents(ctx); err != nil {
			return err
		}
		loss.Reported = nil
		for _, ev := range p.events[p.checkedEvents:] {
			if ev.Kind == "data-lost" {
				loss.Reported = append(loss.Reported, ev.Text)
			}
		}
		if p.CheckReportedLoss == nil || len(loss.Acked)+len(loss.Diverged)+len(loss.Reported) == 0 {
			return nil
		}
		nothingReportedErr := lab.ErrorUnless(len(loss.Reported) > 0, "nothing is printed")
		err := p.CheckReportedLoss(loss)
		if nothingReportedErr != nil {
			err = nothingReportedErr
		}
		if err != nil {
			return fmt.Errorf("%w: %+v", err, loss)
		}
		return nil
	})
	p.checkedEvents = len(p.events)
	if len(loss.Reported) > 0 {
		// The prefix matches the conditions data-lost and data-possibly-lost, which raise the alerts.
		p.Witnesses.WaitCtlOutput(t, lab.DefaultTimeout, `"kind": "data-`, "status", "-o", "json")
	}
	if found := NonPrimaryWrites(writes, p.events); len(found) > 0 {
		t.Fatalf(
			"two writers: %d writes were acknowledged by a member that did not have the last grant; the first: %+v",
			len(found), found[0],
		)
	}
	return loss
}

// readWritesAndRows heals the pair, waits until both members have the same rows, and returns the
// client's writes and the primary's rows. The result is valid only if no promotion happened
// meanwhile, so the function makes up to five attempts before it ends the test.
func (p *Pair) readWritesAndRows(t testing.TB) ([]Write, map[int64]bool) {
	t.Helper()
	for attempt := 0; ; attempt++ {
		primary := p.Heal(t)
		before, _ := p.View(t.Context()) // An error leaves the epoch at 0, which causes another attempt.
		writes := p.Client.Writes()
		primaryRows, err := p.waitCopiesEqual(t.Context(), primary)
		after, viewErr := p.View(t.Context())
		samePrimary := viewErr == nil && after.Epoch == before.Epoch && after.Primary == primary.Name
		if samePrimary && err == nil {
			return writes, primaryRows
		}
		if attempt == 4 {
			t.Fatalf("the copies cannot be compared, or differ: %v", cmp.Or(err, viewErr))
		}
	}
}

// waitCopiesEqual returns the primary's rows, after waiting until the replica has all of them and
// has no row that the primary lacks. The client keeps writing, so the second condition is checked
// against a later reading of the primary.
func (p *Pair) waitCopiesEqual(ctx context.Context, primary *Member) (map[int64]bool, error) {
	primaryRows, err := primary.readRowSet(ctx, p.Service)
	if err != nil {
		return nil, err
	}
	return primaryRows, lab.Poll(ctx, 3*p.TTL, "the copies to be the same", func(ctx context.Context) error {
		replicaRows, replicaErr := primary.Peer.readRowSet(ctx, p.Service)
		currentRows, err := primary.readRowSet(ctx, p.Service)
		if replicaErr != nil {
			return replicaErr
		}
		if err != nil {
			return err
		}
		lacking := missingRows(primaryRows, replicaRows)
		extra := missingRows(replicaRows, currentRows)
		difference := fmt.Sprintf("%s lacks %v, and alone has %v", primary.Peer.Name, lacking, extra)
		return lab.ErrorUnless(len(lacking)+len(extra) == 0, difference)
	})
}

// missingRows returns the rows that are in a but not in b, in ascending order.
func missingRows(a, b map[int64]bool) (rows []int64) {
	for row := range a {
		if !b[row] {
			rows = append(rows, row)
		}
	}
	slices.Sort(rows)
	return rows
}

// readEvents fetches the new promotion and data loss events from the witnesses, and appends them to
// p.events.
func (p *Pair) readEvents(ctx context.Context) error {
	var since uint64
	if n := len(p.events); n > 0 {
		since = p.events[n-1].Seq
	}
	var body struct{ Events []*api.Event }
	err := p.Witnesses.Get(ctx, fmt.Sprint("/v1/events?consistent=true&kind=promoted,data-lost&since=", since), &body)
	p.events = append(p.events, body.Events...)
	return err
}

// NonPrimaryWrites returns the acknowledged writes whose member was not the most recently promoted
// one at any moment of the write. Such a write is a split-brain. This check is stricter than
// looking for two simultaneous writes. Delays cannot cause a false alarm, because the witnesses and
// the client read the same clock.
func NonPrimaryWrites(writes []Write, events []*api.Event) (found []Write) {
	promotions := slices.DeleteFunc(slices.Clone(events), func(ev *api.Event) bool { return ev.Kind != "promoted" })
	hosts := map[string]string{"a": "h1", "b": "h2"}
	for _, w := range writes {
		allowed := !w.Acked
		for i, promotion := range promotions {
			startedAfterNext := i+1 < len(promotions) && w.Start.After(promotions[i+1].Time.Add(time.Millisecond))
			overlapsEpoch := !w.End.Before(promotion.Time) && !startedAfterNext
			if promotion.Host == hosts[w.Member] && overlapsEpoch {
				allowed = true
			}
		}
		if !allowed {
			found = append(found, w)
		}
	}
	return found
}
