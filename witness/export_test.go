package witness

import (
	"maps"
	"slices"
)

// CommandNames returns the names of all commands.
func CommandNames() []string { return slices.Sorted(maps.Keys(commands)) }
