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

// vocabulary has the values that fields of a name had in the scenarios.
type vocabulary map[string][]reflect.Value

const maxWords = 200

func (w vocabulary) learn(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				w.learn(v.Type().Field(i).Name, v.Field(i))
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			w.learn(name, v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			w.add(name, v)
			return
		}
		for i := range v.Len() {
			w.learn(name, v.Index(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			w.learn(name+".key", it.Key())
			w.learn(name+".value", it.Value())
		}
	default:
		w.add(name, v)
	}
}

func (w vocabulary) add(name string, v reflect.Value) {
	for _, old := range w[name] {
		if old.Type() == v.Type() && reflect.DeepEqual(old.Interface(), v.Interface()) {
			return
		}
	}
	if len(w[name]) < maxWords {
		w[name] = append(w[name], v)
	}
}

// hostile makes commands from the fuzzer's bytes.
type hostile struct {
	data  []byte
	words vocabulary
	keep  int // of 8 leaves so many stay as they are
}

// pick returns a number below n; 0 when the bytes are used up.
func (h *hostile) pick(n int) int {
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

// entry returns a command as the one after a state; false if it cannot get into a log.
func (h *hostile) entry(s *witness.State, cmd entry.Command) (e entry.Entry, ok bool) {
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{Time: s.Now.Add(time.Duration(h.pick(9)) * 5 * time.Second), Wall: s.Wall})
	if err == nil {
		e.Cmd, e.Stamp, err = witness.DecodeCommand(raw)
	}
	e.Index, e.Term = s.Index+1, max(s.Term, 1)
	return e, err == nil
}

// attributed returns a command as it is, or in somebody's name.
func (h *hostile) attributed(c entry.Command) entry.Command {
	if h.pick(4) != 1 {
		return c
	}
	return inAnnasName(c)
}

func inAnnasName(c entry.Command) entry.Command {
	who := &entry.Attribution{Principal: "anna", By: "Ann\xff\nLee", Reason: "} because", Ticket: "4711"}
	return witness.Attribute(entry.WithAttribution(context.Background(), who), c)
}

// kinds are the names of all commands but the one that wraps another.
var kinds = slices.DeleteFunc(witness.CommandNames(), func(k string) bool { return k == witness.AttributedCommand{}.CommandName() })

func (h *hostile) plain(log []entry.Entry) entry.Command {
	kind := kinds[h.pick(len(kinds))]
	if h.pick(4) > 0 {
		return h.like(log[h.pick(len(log))].Cmd)
	}
	return h.of(kind)
}

// like changes a few values of a real command.
func (h *hostile) like(cmd entry.Command) entry.Command {
	raw, _ := witness.EncodeCommand(cmd, entry.Stamp{}) // it came out of a log
	return h.filled(raw, 5+h.pick(3))
}

// of makes up all values of a command of a kind.
func (h *hostile) of(kind string) entry.Command {
	return h.filled(fmt.Appendf(nil, `{"k":%q,"c":{}}`, kind), 0)
}

func (h *hostile) filled(raw []byte, keep int) entry.Command {
	h.keep = keep
	cmd, _, err := witness.DecodeCommand(raw)
	if err != nil {
		panic(err)
	}
	v := reflect.New(reflect.TypeOf(cmd)).Elem()
	v.Set(reflect.ValueOf(cmd))
	h.fill("", v)
	switch v.Interface().(type) {
	case entry.FeatureLevelCmd, entry.Bootstrap, witness.Restore: // an unknown level stops a witness, and shall
		level := v.FieldByName("Level")
		level.SetInt(min(level.Int(), entry.MaxFeatureLevel))
	}
	return v.Interface().(entry.Command)
}

func (h *hostile) fill(name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				h.fill(v.Type().Field(i).Name, v.Field(i))
			}
		}
		return
	case reflect.Pointer:
		if v.IsNil() && h.keep == 0 && h.pick(3) == 0 {
			v.Set(reflect.New(v.Type().Elem()))
		}
		if !v.IsNil() {
			h.fill(name, v.Elem())
		}
		return
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			break
		}
		h.resize(v)
		for i := range v.Len() {
			h.fill(name, v.Index(i))
		}
		return
	case reflect.Map:
		if h.pick(8) < h.keep || v.Type().Key().Kind() != reflect.String {
			return
		}
		v.Set(reflect.MakeMap(v.Type()))
		for range h.pick(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			h.leaf(name+".key", key)
			h.leaf(name+".value", value)
			v.SetMapIndex(key, value)
		}
		return
	}
	if h.pick(8) >= h.keep {
		h.leaf(name, v)
	}
}

// resize drops, doubles or adds elements.
func (h *hostile) resize(v reflect.Value) {
	n := v.Len()
	switch {
	case h.keep == 0:
		v.Set(reflect.MakeSlice(v.Type(), h.pick(4), 4))
	case n > 0 && h.pick(16) == 0:
		v.Set(v.Slice(0, n-1))
	case n > 0 && h.pick(16) == 0:
		v.Set(reflect.Append(v, v.Index(h.pick(n))))
	}
}

var numbers = []int64{0, 1, 2, 3, -1, 255, 65536, 1 << 31, 1<<63 - 1, -1 << 63}

func (h *hostile) leaf(name string, v reflect.Value) {
	if words := h.words[name]; len(words) > 0 && h.pick(8) > 0 {
		if w := words[h.pick(len(words))]; w.Type() == v.Type() {
			v.Set(w)
			return
		}
	}
	number := numbers[h.pick(len(numbers))]
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(number%2 != 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(number)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(number))
	case reflect.String:
		v.SetString([]string{"", "x", "w1", "\xff", "/", "a.b"}[h.pick(6)])
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte([]string{"null", `{}`, `[1]`}[h.pick(3)]))
			return
		}
		if v.Type().Elem().Kind() != reflect.Uint8 { // a list that is the value of a map
			h.fill(name, v)
			return
		}
		v.SetBytes([]byte([]string{"", "\x00", "/service/", "\xff"}[h.pick(4)]))
	}
}
