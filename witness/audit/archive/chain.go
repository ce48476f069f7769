package archive

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/witness/entry"
)

// chain tracks the hash chain while the lines of an archive are read or written. The hash of each
// event covers the hash of the previous event, so a changed, removed or reordered event breaks the
// chain.
type chain struct {
	// header is nil until the first line has been read.
	header   *Header
	seq      uint64 // seq is the sequence number of the last event.
	head     string // head is the hash of the last event.
	prevHash string // prevHash is the hash of the event before the last one.
	index    uint64 // index is the Raft log index of the last event.
	// wall is the time of the last event, in Unix milliseconds.
	wall int64
	gaps []Gap
}

// advance checks that line continues the chain, and moves the chain past it. It returns the line's
// event, or nil for other kinds of line. It checks no signatures, and the caller must handle
// trailers.
func (c *chain) advance(line *Line) (*entry.Event, error) {
	switch {
	case line.Header != nil:
		if c.header != nil {
			return nil, fmt.Errorf("the file has a second header line, before event %d. "+
				"Two files may have been concatenated", line.Header.FirstSeq)
		}
		if line.Header.FirstSeq == 0 {
			return nil, fmt.Errorf("the header line of the file is invalid. " +
				"It gives 0 as the first event number, but event numbers start at 1")
		}
		c.header = line.Header
		c.seq = line.Header.FirstSeq - 1
		c.head = line.Header.PrevHash
	case c.header == nil:
		return nil, fmt.Errorf("the header line is missing. The beginning of the file may have been cut off")
	case line.Event != nil:
		return c.advanceEvent(line)
	case line.Gap != nil:
		gap := line.Gap
		if gap.From != c.seq+1 || gap.To < gap.From {
			return nil, fmt.Errorf("the file was edited or is damaged. This line records a gap from event %d to "+
				"event %d. A valid gap would run forward from event %d",
				gap.From, gap.To, c.seq+1)
		}
		c.seq = gap.To
		c.head = gap.PrevHash
		c.gaps = append(c.gaps, *gap)
	case line.Checkpoint != nil && line.Checkpoint.Seq == c.seq && c.index == 0:
		// No event has been read yet, so this checkpoint describes the last event before the file.
		c.index = line.Checkpoint.Index
		c.wall = line.Checkpoint.Wall
	}
	return nil, nil
}

// advanceEvent decodes the event of line, checks its sequence number, hash and format, and makes it
// the last event of the chain.
func (c *chain) advanceEvent(line *Line) (*entry.Event, error) {
	var ev entry.Event
	if err := json.Unmarshal(line.Event, &ev); err != nil {
		return nil, fmt.Errorf("cannot read the event after event %d: %w", c.seq, err)
	}
	switch {
	case ev.Seq == c.seq && c.seq >= c.header.FirstSeq:
		return nil, fmt.Errorf("event %d appears twice", ev.Seq)
	case ev.Seq != c.seq+1:
		return nil, fmt.Errorf("event %d follows event %d, so events were removed, added or reordered", ev.Seq, c.seq)
	case entry.ChainHash(c.head, line.Event) != line.Hash:
		return nil, fmt.Errorf("the hash of event %d does not match its content. "+
			"Either this event or the preceding line of the file was modified", ev.Seq)
	case ev.Hash != "" || bytes.ContainsAny(line.Event, "\n\r"):
		return nil, fmt.Errorf("event %d was modified. Its line is not in the exact format that witnesses write",
			ev.Seq)
	}
	c.prevHash = c.head
	c.seq = ev.Seq
	c.head = line.Hash
	c.index = ev.Index
	c.wall = ev.Wall
	ev.Hash = line.Hash
	return &ev, nil
}
