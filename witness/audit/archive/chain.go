package archive

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/witness/entry"
)

// chain follows the events of a file and says what is wrong with the next line.
type chain struct {
	start  *Header
	seq    uint64 // last event
	head   string // its hash
	before string // and that of the event before it
	index  uint64 // its log index
	wall   int64
	gaps   []Gap
}

// take checks a line of any kind but the closing ones. The event is nil if the
// line has none.
func (c *chain) take(l *Line) (*entry.Event, error) {
	switch {
	case l.Header != nil:
		if c.start != nil {
			return nil, fmt.Errorf("the file has a second start record, at event %d", l.Header.FirstSeq)
		}
		if l.Header.FirstSeq == 0 {
			return nil, fmt.Errorf("the start record has event number 0, but events start at 1")
		}
		c.start, c.seq, c.head = l.Header, l.Header.FirstSeq-1, l.Header.PrevHash
	case c.start == nil:
		return nil, fmt.Errorf("the start record is missing at the beginning of the file")
	case l.Event != nil:
		return c.event(l)
	case l.Gap != nil:
		g := l.Gap
		if g.From != c.seq+1 || g.To < g.From {
			return nil, fmt.Errorf("the file marks events %d to %d as missing, but that range cannot follow event %d", g.From, g.To, c.seq)
		}
		c.seq, c.head = g.To, g.PrevHash
		c.gaps = append(c.gaps, *g)
	case l.Checkpoint != nil && l.Checkpoint.Seq == c.seq && c.index == 0:
		c.index, c.wall = l.Checkpoint.Index, l.Checkpoint.Wall // of the events before this file
	}
	return nil, nil
}

func (c *chain) event(l *Line) (*entry.Event, error) {
	var ev entry.Event
	if err := json.Unmarshal(l.Event, &ev); err != nil {
		return nil, fmt.Errorf("cannot read the event after event %d: %w", c.seq, err)
	}
	switch {
	case ev.Seq == c.seq && c.seq >= c.start.FirstSeq:
		return nil, fmt.Errorf("event %d appears twice", ev.Seq)
	case ev.Seq != c.seq+1:
		return nil, fmt.Errorf("event %d follows event %d, so events were removed, added or reordered", ev.Seq, c.seq)
	case entry.ChainHash(c.head, l.Event) != l.Hash:
		return nil, fmt.Errorf("the hash of event %d does not match. The event or the hash of the previous event was changed", ev.Seq)
	case ev.Hash != "" || bytes.ContainsAny(l.Event, "\n\r"):
		return nil, fmt.Errorf("event %d was modified. Its line is not in the exact format that witnesses write", ev.Seq)
	}
	c.before = c.head
	c.seq, c.head, c.index, c.wall = ev.Seq, l.Hash, ev.Index, ev.Wall
	ev.Hash = l.Hash
	return &ev, nil
}
