package witness

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
)

// CommandNames returns the names of all commands.
func CommandNames() []string { return slices.Sorted(maps.Keys(commands)) }

// MarshalInOnePiece encodes the state with encoding/json alone.
func (s *State) MarshalInOnePiece() ([]byte, error) { return json.Marshal(s.toSnapshot()) }

// StoredTypes returns the types of the snapshot and of all commands, by name.
func StoredTypes() map[string]reflect.Type {
	types := map[string]reflect.Type{"snapshot": reflect.TypeFor[snapshot]()}
	for name, handler := range commands {
		command, _ := handler.Decode(nil) // Decode returns the zero command together with its error.
		types["command "+name] = reflect.TypeOf(command)
	}
	types["command attributed"] = reflect.TypeFor[attributedJSON]()
	return types
}
