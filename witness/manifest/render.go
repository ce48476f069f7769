package manifest

import (
	"bytes"
	"reflect"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness"
)

// Render returns the canonical YAML form of a configuration: what is declared,
// in its order, defaults left out, settings sorted. Secrets are written as they
// are: pass [witness.Config.Redacted] to show it to anybody.
func Render(cfg *witness.Config) ([]byte, error) {
	var out []byte
	all := reflect.ValueOf(cfg).Elem()
	for i := range numFields(all.Type()) {
		for n, piece := range pieces(all.Field(i)) {
			var part witness.Config
			reflect.ValueOf(&part).Elem().Field(i).Set(piece)
			raw, err := encode(&part)
			if err != nil {
				return nil, err
			}
			if n > 0 || string(raw) == "{}\n" { // the key is there already, or there is none
				_, raw, _ = bytes.Cut(raw, []byte("\n"))
			}
			out = append(out, raw...)
		}
	}
	if len(out) == 0 {
		return encode(cfg)
	}
	return out, nil
}

// pieces cuts a long list into short ones: the encoder holds a hundred times what it has written.
func pieces(v reflect.Value) (out []reflect.Value) {
	const most = 10
	for ; v.Kind() == reflect.Slice && v.Len() > most; v = v.Slice(most, v.Len()) {
		out = append(out, v.Slice(0, most))
	}
	return append(out, v)
}

func encode(cfg *witness.Config) ([]byte, error) {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(cfg); err != nil {
		return nil, err
	}
	err := enc.Close()
	return out.Bytes(), err
}
