package witness_test

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// vocabulary maps a field name to the values that fields of that name have in the scenarios.
type vocabulary map[string][]reflect.Value

const maxValuesPerField = 200

// collectValues adds all leaf values in v to the vocabulary, each under the name of its field.
func (w vocabulary) collectValues(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				w.collectValues(v.Type().Field(i).Name, v.Field(i))
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			w.collectValues(name, v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			w.addValue(name, v)
			return
		}
		for i := range v.Len() {
			w.collectValues(name, v.Index(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			w.collectValues(name+".key", it.Key())
			w.collectValues(name+".value", it.Value())
		}
	default:
		w.addValue(name, v)
	}
}

// addValue adds a value for a field name, unless it is already known or the name has too many
// values.
func (w vocabulary) addValue(name string, v reflect.Value) {
	for _, old := range w[name] {
		if old.Type() == v.Type() && reflect.DeepEqual(old.Interface(), v.Interface()) {
			return
		}
	}
	if len(w[name]) < maxValuesPerField {
		w[name] = append(w[name], v)
	}
}

// commandMutator derives hostile commands from the fuzzer's bytes.
type commandMutator struct {
	data       []byte
	vocabulary vocabulary
	keep       int // keep is how many of every 8 leaf values stay unchanged, on average.
}

// pickBelow consumes fuzzer bytes and returns a number below n. It returns 0 when the bytes are
// used up.
func (h *commandMutator) pickBelow(n int) int {
	if len(h.data) == 0 || n < 2 {
		return 0
	}
	b := int(h.data[0])
	h.data = h.data[1:]
	if n > 256 && len(h.data) > 0 {
		b = b<<8 | int(h.data[0])
		h.data = h.data[1:]
	}
	return b % n
}

// nextEntry wraps a command in the entry that follows the state s. ok is false if the command
// cannot be encoded and decoded, and so could never be in a Raft log.
func (h *commandMutator) nextEntry(s *witness.State, cmd entry.Command) (e entry.Entry, ok bool) {
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{
		Time: s.Now.Add(time.Duration(h.pickBelow(9)) * 5 * time.Second),
		Wall: s.Wall,
	})
	if err == nil {
		e.Cmd, e.Stamp, err = witness.DecodeCommand(raw)
	}
	e.Index = s.Index + 1
	e.Term = max(s.Term, 1)
	return e, err == nil
}

// maybeAttribute adds an author to about one in four commands.
func (h *commandMutator) maybeAttribute(c entry.Command) entry.Command {
	if h.pickBelow(4) != 1 {
		return c
	}
	return attributeToAnna(c)
}

// attributeToAnna adds an author whose name and reason contain characters that are awkward to
// encode.
func attributeToAnna(c entry.Command) entry.Command {
	who := &entry.Attribution{Principal: "anna", By: "Ann\xff\nLee", Reason: "} because", Ticket: "4711"}
	return witness.Attribute(entry.WithAttribution(context.Background(), who), c)
}

// commandKinds lists the names of all commands except AttributedCommand, which wraps another
// command.
var commandKinds = slices.DeleteFunc(witness.CommandNames(), func(k string) bool {
	return k == witness.AttributedCommand{}.CommandName()
})

// nextCommand usually returns a mutated command from the log, and otherwise a generated command of
// any kind.
func (h *commandMutator) nextCommand(log []entry.Entry) entry.Command {
	kind := commandKinds[h.pickBelow(len(commandKinds))]
	if h.pickBelow(4) > 0 {
		return h.mutateCommand(log[h.pickBelow(len(log))].Cmd)
	}
	return h.generateCommand(kind)
}

// mutateCommand returns a copy of a real command with a few values changed.
func (h *commandMutator) mutateCommand(cmd entry.Command) entry.Command {
	raw, _ := witness.EncodeCommand(cmd, entry.Stamp{}) // The command came from a log, so it can be encoded.
	return h.decodeAndMutate(raw, 5+h.pickBelow(3))
}

// generateCommand returns a command of the given kind in which all values are generated.
func (h *commandMutator) generateCommand(kind string) entry.Command {
	return h.decodeAndMutate(fmt.Appendf(nil, `{"k":%q,"c":{}}`, kind), 0)
}

// decodeAndMutate decodes a command and replaces its leaf values, except for about keep of every 8.
func (h *commandMutator) decodeAndMutate(raw []byte, keep int) entry.Command {
	h.keep = keep
	cmd, _, err := witness.DecodeCommand(raw)
	if err != nil {
		panic(err)
	}
	v := reflect.New(reflect.TypeOf(cmd)).Elem()
	v.Set(reflect.ValueOf(cmd))
	h.mutateValue("", v)
	// An unknown feature level stops a witness on purpose, so the level is capped.
	switch c := v.Addr().Interface().(type) {
	case *entry.FeatureLevelCmd:
		c.Level = min(c.Level, entry.MaxFeatureLevel)
	case *entry.Bootstrap:
		c.Level = min(c.Level, entry.MaxFeatureLevel)
	case *witness.Restore:
		c.FeatureLevel = min(c.FeatureLevel, entry.MaxFeatureLevel)
	}
	return v.Interface().(entry.Command)
}

// mutateValue walks through v, which belongs to the named field, and randomly changes its leaves,
// slices and maps.
func (h *commandMutator) mutateValue(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				h.mutateValue(v.Type().Field(i).Name, v.Field(i))
			}
		}
		return
	case reflect.Pointer:
		if v.IsNil() && h.keep == 0 && h.pickBelow(3) == 0 {
			v.Set(reflect.New(v.Type().Elem()))
		}
		if !v.IsNil() {
			h.mutateValue(name, v.Elem())
		}
		return
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			break
		}
		h.resizeSlice(v)
		for i := range v.Len() {
			h.mutateValue(name, v.Index(i))
		}
		return
	case reflect.Map:
		if h.pickBelow(8) < h.keep || v.Type().Key().Kind() != reflect.String {
			return
		}
		v.Set(reflect.MakeMap(v.Type()))
		for range h.pickBelow(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			h.replaceLeaf(name+".key", key)
			h.replaceLeaf(name+".value", value)
			v.SetMapIndex(key, value)
		}
		return
	}
	if h.pickBelow(8) >= h.keep {
		h.replaceLeaf(name, v)
	}
}

// resizeSlice gives a slice a random length when a command is generated. Otherwise it occasionally
// drops or duplicates an element.
func (h *commandMutator) resizeSlice(v reflect.Value) {
	n := v.Len()
	switch {
	case h.keep == 0:
		v.Set(reflect.MakeSlice(v.Type(), h.pickBelow(4), 4))
	case n > 0 && h.pickBelow(16) == 0:
		v.Set(v.Slice(0, n-1))
	case n > 0 && h.pickBelow(16) == 0:
		v.Set(reflect.Append(v, v.Index(h.pickBelow(n))))
	}
}

var boundaryNumbers = []int64{0, 1, 2, 3, -1, 255, 65536, 1 << 31, 1<<63 - 1, -1 << 63}

// replaceLeaf usually sets v to a value that the named field had in a scenario, and otherwise to a
// boundary value.
func (h *commandMutator) replaceLeaf(name string, v reflect.Value) {
	if known := h.vocabulary[name]; len(known) > 0 && h.pickBelow(8) > 0 {
		if w := known[h.pickBelow(len(known))]; w.Type() == v.Type() {
			v.Set(w)
			return
		}
	}
	number := boundaryNumbers[h.pickBelow(len(boundaryNumbers))]
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(number%2 != 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(number)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(number))
	case reflect.String:
		v.SetString([]string{"", "x", "w1", "\xff", "/", "a.b"}[h.pickBelow(6)])
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte([]string{"null", `{}`, `[1]`}[h.pickBelow(3)]))
			return
		}
		if v.Type().Elem().Kind() != reflect.Uint8 { // This slice is the value of a map.
			h.mutateValue(name, v)
			return
		}
		v.SetBytes([]byte([]string{"", "\x00", "/service/", "\xff"}[h.pickBelow(4)]))
	}
}
