package witness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/witness/entry"
)

// CommandName returns the name that identifies the command's type in the Raft log.
func CommandName(c entry.Command) string { return c.CommandName() }

// envelope is the JSON form of a command in the Raft log.
type envelope struct {
	Kind  string          `json:"k"`
	Stamp *entry.Stamp    `json:"s,omitempty"`
	Cmd   json.RawMessage `json:"c"`
}

// These are the fixed parts of an envelope, which EncodeCommand writes around the kind, the stamp
// and the command.
const (
	beforeKind  = `{"k":"`
	beforeStamp = `","s":`
	beforeCmd   = `,"c":`
	afterCmd    = `}`
)

// EncodeCommand encodes a command and its time stamp for the Raft log. The result is JSON with a
// fixed order of fields, so that the log can be read without this program.
func EncodeCommand(c entry.Command, s entry.Stamp) ([]byte, error) {
	cmd, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("internal error: cannot encode the command %q. Report this as a bug. Cause: %w",
			c.CommandName(), err)
	}
	stamp, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("internal error: cannot encode the command %q. Report this as a bug. Cause: %w",
			c.CommandName(), err)
	}
	// The result equals json.Marshal of an envelope, but avoids scanning and copying cmd again.
	raw := make([]byte, 0, len(cmd)+len(stamp)+64)
	raw = append(append(raw, beforeKind...), c.CommandName()...)
	raw = append(append(raw, beforeStamp...), stamp...)
	raw = append(append(raw, beforeCmd...), cmd...)
	return append(raw, afterCmd...), nil
}

// DecodeCommand decodes the output of [EncodeCommand]. It returns an error for invalid input or an
// unknown kind of command, and never panics.
func DecodeCommand(raw []byte) (entry.Command, entry.Stamp, error) {
	if c, s, ok := decodeCanonical(raw); ok {
		return c, s, nil
	}
	return decodeEnvelope(raw)
}

// decodeCanonical is the fast path of DecodeCommand. It accepts only the exact layout that
// EncodeCommand writes, and returns false for anything else. It parses the command once, whereas
// decodeEnvelope parses it twice and copies it.
//
// Both functions give the same result for any input that decodeCanonical accepts. The command is a
// single JSON value that extends to the end of the envelope, so no other field can follow it.
func decodeCanonical(raw []byte) (entry.Command, entry.Stamp, bool) {
	rest, ok := bytes.CutPrefix(raw, []byte(beforeKind))
	if !ok {
		return nil, entry.Stamp{}, false
	}
	kind, rest, ok := bytes.Cut(rest, []byte(beforeStamp))
	if !ok {
		return nil, entry.Stamp{}, false
	}
	handler, ok := commands[string(kind)]
	if !ok {
		return nil, entry.Stamp{}, false
	}
	end := bytes.IndexByte(rest, '}') + 1 // A stamp contains two numbers and no nested braces.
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
	c, err := handler.Decode(cmd)
	return c, s, err == nil
}

// decodeEnvelope is the general path of DecodeCommand. It decodes an envelope in any JSON layout,
// and returns an error that explains invalid input.
func decodeEnvelope(raw []byte) (entry.Command, entry.Stamp, error) {
	var env envelope
	if err := json.Unmarshal(raw, &env); err != nil {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry: %w", err)
	}
	handler, ok := commands[env.Kind]
	if !ok {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry of the unknown kind %q. "+
			"A newer version of Quorate wrote the entry. Upgrade this witness",
			env.Kind)
	}
	c, err := handler.Decode(env.Cmd)
	if err != nil {
		return nil, entry.Stamp{}, fmt.Errorf("cannot decode a Raft log entry of kind %q. Details: %w", env.Kind, err)
	}
	var s entry.Stamp
	if env.Stamp != nil {
		s = *env.Stamp
	}
	return c, s, nil
}

// AttributedCommand wraps a command with its author and the author's reason. Every event that the
// command causes records both.
type AttributedCommand struct {
	Attribution entry.Attribution
	Cmd         entry.Command // Cmd must implement [entry.Attributable].
}

// CommandName implements [entry.Command].
func (AttributedCommand) CommandName() string { return "attributed" }

// Attribute adds the author in ctx to a command that an operator can give. It returns other
// commands unchanged.
func Attribute(ctx context.Context, c entry.Command) entry.Command {
	who := entry.AttributionFromContext(ctx)
	if _, ok := c.(entry.Attributable); !ok || who == nil || *who == (entry.Attribution{}) {
		return c
	}
	return AttributedCommand{who.Truncated(), c}
}

// attributedJSON is the form of an AttributedCommand in the Raft log.
type attributedJSON struct {
	Who  entry.Attribution `json:"who"`
	Kind string            `json:"kind"`
	Cmd  json.RawMessage   `json:"cmd"`
}

// MarshalJSON encodes the attribution and the wrapped command, together with the command's kind.
func (c AttributedCommand) MarshalJSON() ([]byte, error) {
	raw, err := json.Marshal(c.Cmd)
	if err != nil {
		return nil, err
	}
	return json.Marshal(attributedJSON{c.Attribution, c.Cmd.CommandName(), raw})
}

// UnmarshalJSON decodes the output of MarshalJSON. It returns an error if the wrapped command is
// unknown, or is not one that an operator or a client can give.
func (c *AttributedCommand) UnmarshalJSON(raw []byte) error {
	var in attributedJSON
	if err := json.Unmarshal(raw, &in); err != nil {
		return err
	}
	handler, known := commands[in.Kind]
	if !known {
		return fmt.Errorf("the command inside it has the unknown kind %q. A newer version of Quorate wrote the entry. "+
			"Upgrade this witness", in.Kind)
	}
	cmd, err := handler.Decode(in.Cmd)
	if err != nil {
		return err
	}
	if _, ok := cmd.(entry.Attributable); !ok {
		return fmt.Errorf("internal error: it contains the unexpected command %q. Report this as a bug", in.Kind)
	}
	c.Attribution = in.Who
	c.Cmd = cmd
	return nil
}

// IsAttributable reports whether a command is given on behalf of an operator or a client that waits
// for the result. It looks inside an [AttributedCommand]. The leader verifies its quorum before it
// appends such a command, which could otherwise be executed long after its author has stopped
// waiting.
func IsAttributable(c entry.Command) bool {
	if a, ok := c.(AttributedCommand); ok {
		c = a.Cmd
	}
	_, ok := c.(entry.Attributable)
	return ok
}
