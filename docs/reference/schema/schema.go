// Package schema embeds the JSON Schemas of the configuration files for `witnessctl config schema`.
// It is in this directory because Go cannot embed files from another one. The tests in
// test/configref generate the schemas.
package schema

import "embed"

// Formats lists the names of the schemas. The first is the cluster configuration.
var Formats = []string{"quorate", "witnessd", "agent", "appliance", "client"}

//go:embed *.schema.json
var files embed.FS

// Read returns the JSON Schema of one of the [Formats].
func Read(format string) ([]byte, error) { return files.ReadFile(format + ".schema.json") }
