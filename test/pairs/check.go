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

// CheckInvariants heals the pair, and fails the test unless all promises were kept: one writer at a time, two copies that are the same,
// and no acknowledged row lost, or else the loss printed exactly. It returns what was lost since the last check.
func (p *Pair) CheckInvariants(t testing.TB) (loss Loss) {
	t.Helper()
	var writes []Write
	var has map[int64]bool
	for try := 0; ; try++ {
		holder := p.Heal(t)
		before, _ := p.View(t.Context()) // no answer is no epoch, and another try
		writes = p.Client.Writes()
		var err error
		has, err = p.compare(t.Context(), holder)
		after, verr := p.View(t.Context())
		if verr == nil && after.Epoch == before.Epoch && after.Primary == holder.Name && err == nil {
			break
		}
		if try == 4 {
			t.Fatalf("the copies cannot be compared, or differ: %v", cmp.Or(err, verr))
		}
	}
	for _, w := range writes {
		switch {
		case has[w.Row] && p.judged[w.Row] && w.Acked:
			t.Errorf("row %d was lost, and is back", w.Row)
		case has[w.Row] || p.judged[w.Row]:
		case w.Acked:
			loss.Acked, p.judged[w.Row] = append(loss.Acked, w.Row), true
		default:
			loss.Indeterminate, p.judged[w.Row] = append(loss.Indeterminate, w.Row), true
		}
	}
	loss.Diverged, p.kept = p.kept, nil
	if p.CheckReportedLoss == nil && len(loss.Acked) > 0 {
		t.Errorf("acknowledged rows are lost: %v", loss.Acked)
	}
	lab.Wait(t, lab.DefaultTimeout/4, "the loss to be printed exactly", func(ctx context.Context) error {
		if err := p.readEvents(ctx); err != nil {
			return err
		}
		loss.Reported = nil
		for _, ev := range p.events[p.printed:] {
			if ev.Kind == "data-lost" {
				loss.Reported = append(loss.Reported, ev.Text)
			}
		}
		if p.CheckReportedLoss == nil || len(loss.Acked)+len(loss.Diverged)+len(loss.Reported) == 0 {
			return nil
		}
		if err := cmp.Or(lab.ErrorUnless(len(loss.Reported) > 0, "nothing is printed"), p.CheckReportedLoss(loss)); err != nil {
			return fmt.Errorf("%w: %+v", err, loss)
		}
		return nil
	})
	p.printed = len(p.events)
	if found := NonPrimaryWrites(writes, p.events); len(found) > 0 {
		t.Fatalf("two writers: %d writes were acknowledged by a member that did not have the last grant; the first: %+v", len(found), found[0])
	}
	return loss
}

// compare returns the holder's rows, once the other copy has all of them, and none of its own.
func (p *Pair) compare(ctx context.Context, holder *Member) (map[int64]bool, error) {
	has, err := holder.rows(ctx, p.Service)
	if err != nil {
		return nil, err
	}
	return has, lab.Poll(ctx, 3*p.TTL, "the copies to be the same", func(ctx context.Context) error {
		copied, cerr := holder.Peer.rows(ctx, p.Service)
		now, err := holder.rows(ctx, p.Service)
		lacks, own := missing(has, copied), missing(copied, now)
		return cmp.Or(cerr, err, lab.ErrorUnless(len(lacks)+len(own) == 0, fmt.Sprintf("%s lacks %v, and alone has %v", holder.Peer.Name, lacks, own)))
	})
}

// missing returns the rows of a that b has not, in order.
func missing(a, b map[int64]bool) (rows []int64) {
	for row := range a {
		if !b[row] {
			rows = append(rows, row)
		}
	}
	slices.Sort(rows)
	return rows
}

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

// NonPrimaryWrites returns the acknowledged writes during all of which the last grant was to another member, or there was none. That is
// stricter than to look for two writes at one instant, and no delay can make it wrong: witnesses and client read one clock.
func NonPrimaryWrites(writes []Write, events []*api.Event) (found []Write) {
	grants := slices.DeleteFunc(slices.Clone(events), func(ev *api.Event) bool { return ev.Kind != "promoted" })
	hosts := map[string]string{"a": "h1", "b": "h2"}
	for _, w := range writes {
		allowed := !w.Acked
		for i, g := range grants {
			over := i+1 < len(grants) && w.Start.After(grants[i+1].Time.Add(time.Millisecond))
			allowed = allowed || g.Host == hosts[w.Member] && !w.End.Before(g.Time) && !over
		}
		if !allowed {
			found = append(found, w)
		}
	}
	return found
}
