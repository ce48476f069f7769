package manifest

import (
	"bytes"
	"reflect"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness"
)

// Render returns the canonical YAML form of a configuration. Objects keep their order, defaults are
// omitted, and settings are sorted. Render does not mask secrets, so pass the result of
// [witness.Config.Redacted] if the output is for display.
//
// To limit memory use, it encodes each section, and each batch of a long list, separately.
func Render(cfg *witness.Config) ([]byte, error) {
	var out []byte
	all := reflect.ValueOf(cfg).Elem()
	for i := range numFields(all.Type()) {
		for n, piece := range splitList(all.Field(i)) {
			var part witness.Config
			reflect.ValueOf(&part).Elem().Field(i).Set(piece)
			raw, err := encodeYAML(&part)
			if err != nil {
				return nil, err
			}
			// Drop the first line. It either repeats the key of the previous batch, or is an empty
			// section.
			if n > 0 || string(raw) == "{}\n" {
				_, raw, _ = bytes.Cut(raw, []byte("\n"))
			}
			out = append(out, raw...)
		}
	}
	if len(out) == 0 {
		return encodeYAML(cfg)
	}
	return out, nil
}

// splitList splits a long slice into short batches, and returns any other value as the only batch.
// The YAML encoder needs about a hundred times as much memory as the size of its output.
func splitList(v reflect.Value) (out []reflect.Value) {
	const maxItems = 10
	for ; v.Kind() == reflect.Slice && v.Len() > maxItems; v = v.Slice(maxItems, v.Len()) {
		out = append(out, v.Slice(0, maxItems))
	}
	return append(out, v)
}

// encodeYAML returns cfg as one YAML document, indented by two spaces.
func encodeYAML(cfg *witness.Config) ([]byte, error) {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(cfg); err != nil {
		return nil, err
	}
	err := enc.Close()
	return out.Bytes(), err
}
