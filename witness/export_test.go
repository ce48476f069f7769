package witness

import (
	"encoding/json"
	"maps"
	"slices"
)

// CommandNames returns the names of all commands.
func CommandNames() []string { return slices.Sorted(maps.Keys(commands)) }

// MarshalInOnePiece encodes the state with encoding/json alone.
func (s *State) MarshalInOnePiece() ([]byte, error) { return json.Marshal(s.toSnapshot()) }
