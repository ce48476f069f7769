package witness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/witness/entry"
)

// CommandName returns the name under which a command stands in the log.
func CommandName(c entry.Command) string { return c.CommandName() }

// envelope is the log form of a command.
type envelope struct {
	Kind  string          `json:"k"`
	Stamp *entry.Stamp    `json:"s,omitempty"`
	Cmd   json.RawMessage `json:"c"`
}

// What EncodeCommand writes around kind, stamp and command.
const (
	beforeKind  = `{"k":"`
	beforeStamp = `","s":`
	beforeCmd   = `,"c":`
	afterCmd    = `}`
)

// EncodeCommand returns the log form of a command: JSON with a fixed order of
// fields, so that the log can be read without this program.
func EncodeCommand(c entry.Command, s entry.Stamp) ([]byte, error) {
	cmd, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the command %s: %w", c.CommandName(), err)
	}
	stamp, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the command %s: %w", c.CommandName(), err)
	}
	// As json.Marshal of an envelope, which would read and copy cmd once more.
	raw := make([]byte, 0, len(cmd)+len(stamp)+64)
	raw = append(append(raw, beforeKind...), c.CommandName()...)
	raw = append(append(raw, beforeStamp...), stamp...)
	raw = append(append(raw, beforeCmd...), cmd...)
	return append(raw, afterCmd...), nil
}

// DecodeCommand reads what [EncodeCommand] wrote. It returns an error, and
// never panics, on any other bytes.
func DecodeCommand(raw []byte) (entry.Command, entry.Stamp, error) {
	if c, s, ok := decodePlain(raw); ok {
		return c, s, nil
	}
	return decodeAny(raw)
}

// decodePlain reads exactly what EncodeCommand writes, and the command in it
// once; decodeAny reads it twice and copies it. What decodePlain accepts,
// decodeAny reads in the same way: the command is one JSON value that reaches to
// the end, so there is nothing else to read.
func decodePlain(raw []byte) (entry.Command, entry.Stamp, bool) {
	rest, ok := bytes.CutPrefix(raw, []byte(beforeKind))
	if !ok {
		return nil, entry.Stamp{}, false
	}
	kind, rest, ok := bytes.Cut(rest, []byte(beforeStamp))
	if !ok {
		return nil, entry.Stamp{}, false
	}
	row, ok := commands[string(kind)]
	if !ok {
		return nil, entry.Stamp{}, false
	}
	end := bytes.IndexByte(rest, '}') + 1 // a stamp has two numbers and no braces
	var s entry.Stamp
	if end == 0 || json.Unmarshal(rest[:end], &s) != nil {
		return nil, entry.Stamp{}, false
	}
	cmd, ok := bytes.CutPrefix(rest[end:], []byte(beforeCmd))
	if !ok {
		return nil, entry.Stamp{}, false
	}
	if cmd, ok = bytes.CutSuffix(cmd, []byte(afterCmd)); !ok {
		return nil, entry.Stamp{}, false
	}
	c, err := row.Decode(cmd)
	return c, s, err == nil
}

func decodeAny(raw []byte) (entry.Command, entry.Stamp, error) {
	var env envelope
	if err := json.Unmarshal(raw, &env); err != nil {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry: %w", err)
	}
	row, ok := commands[env.Kind]
	if !ok {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry of the unknown kind %q. "+
			"A newer version of Quorate wrote the entry. Upgrade this witness",
			env.Kind)
	}
	c, err := row.Decode(env.Cmd)
	if err != nil {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry of kind %s: %w", env.Kind, err)
	}
	var s entry.Stamp
	if env.Stamp != nil {
		s = *env.Stamp
	}
	return c, s, nil
}

// AttributedCommand is a command together with who gave it, and why. Each of its events
// has both.
type AttributedCommand struct {
	Attribution entry.Attribution
	Cmd         entry.Command // an entry.Attributable
}

func (AttributedCommand) CommandName() string { return "attributed" }

// Attribute adds the author in ctx to a command that an operator can give. It returns other commands unchanged.
func Attribute(ctx context.Context, c entry.Command) entry.Command {
	who := entry.AttributionFromContext(ctx)
	if _, ok := c.(entry.Attributable); !ok || who == nil || *who == (entry.Attribution{}) {
		return c
	}
	return AttributedCommand{who.Truncated(), c}
}

type attributedJSON struct {
	Who  entry.Attribution `json:"who"`
	Kind string            `json:"kind"`
	Cmd  json.RawMessage   `json:"cmd"`
}

// MarshalJSON writes the command with its kind.
func (c AttributedCommand) MarshalJSON() ([]byte, error) {
	raw, err := json.Marshal(c.Cmd)
	if err != nil {
		return nil, err
	}
	return json.Marshal(attributedJSON{c.Attribution, c.Cmd.CommandName(), raw})
}

// UnmarshalJSON reads it, and refuses what people do not command.
func (c *AttributedCommand) UnmarshalJSON(raw []byte) error {
	var in attributedJSON
	if err := json.Unmarshal(raw, &in); err != nil {
		return err
	}
	row, known := commands[in.Kind]
	if !known {
		return fmt.Errorf("unknown command kind %q. A newer version of Quorate wrote it. Upgrade this witness", in.Kind)
	}
	cmd, err := row.Decode(in.Cmd)
	if err != nil {
		return err
	}
	if _, ok := cmd.(entry.Attributable); !ok {
		return fmt.Errorf("a command of kind %q cannot have an author", in.Kind)
	}
	c.Attribution, c.Cmd = in.Who, cmd
	return nil
}

// IsAttributable says whether a command is in the name of a person or a program, who waits
// for the answer.
func IsAttributable(c entry.Command) bool {
	if a, ok := c.(AttributedCommand); ok {
		c = a.Cmd
	}
	_, ok := c.(entry.Attributable)
	return ok
}
