package manifest

import (
	"cmp"
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
)

// Limits bound the memory that reading a configuration takes. They apply to all documents together,
// and count every use of a YAML alias.
type Limits struct {
	MaxBytes       int // of the files, and of all strings in them
	MaxAliasValues int // that aliases may add, if that is more than the files contain without them
}

var (
	// FullLimits apply to callers who may change the configuration.
	FullLimits = Limits{MaxBytes: MaxBytes, MaxAliasValues: 500_000}
	// ReaderLimits apply to all other callers, who must not be able to exhaust a witness's memory.
	ReaderLimits = Limits{MaxBytes: 128 << 10, MaxAliasValues: 20_000}
)

// budget is what is left of the limits.
type budget struct {
	Limits
	written, values, textBytes, faults int
}

// maxDecodeFaults is the number of faults after which the rest of the files is not read.
const maxDecodeFaults = 10 * maxFaults

// Size limits of single values. Lists are limited by Limits and by the checks of each section.
const (
	maxText     = 64 << 10 // bytes of a string, except the records of a zone
	maxSettings = 200      // entries of a mapping of settings
	maxKey      = 128      // bytes
)

// written counts the nodes of a document without following its aliases.
func written(n *yaml.Node) int {
	count := 1
	for _, inner := range n.Content {
		count += written(inner)
	}
	return count
}

// decoder fills a value from YAML nodes, remembers the line of every path and
// goes on after each fault.
type decoder struct {
	file   string
	lines  map[string]int
	blocks map[string]bool // texts whose lines are those of the file, after that of their key
	bad    map[string]bool
	fields map[reflect.Type][]string
	faults api.ConfigErrors
	used   *budget
}

func (d *decoder) fault(n *yaml.Node, path, format string, args ...any) {
	d.faults = append(d.faults, api.ConfigError{File: d.file, Line: n.Line, Path: path, Message: fmt.Sprintf(format, args...)})
	if d.used.faults++; d.used.faults == maxDecodeFaults {
		d.stop(n, path, "there are too many errors, so the rest of the configuration was not read")
	}
}

// stop records a fault after which nothing more is decoded.
func (d *decoder) stop(n *yaml.Node, path, format string, args ...any) {
	if !d.stopped() {
		d.bad[""] = true
		d.fault(n, path, format, args...)
	}
}

func (d *decoder) stopped() bool { return d.bad[""] }

// count adds a node to the budget, and reports whether decoding may continue.
func (d *decoder) count(n *yaml.Node, path string) bool {
	d.used.values++
	d.used.textBytes += len(n.Value)
	if limit := max(d.used.MaxAliasValues, d.used.written); d.used.values > limit {
		d.stop(n, path, "the YAML aliases expand the file to more than %d values", limit)
	}
	if d.used.textBytes > d.used.MaxBytes {
		d.stop(n, path, "the YAML aliases expand the file to more than %d bytes", d.used.MaxBytes)
	}
	return !d.stopped()
}

// mistyped records a value that cannot be what its place wants.
func (d *decoder) mistyped(n *yaml.Node, path, want string) {
	d.bad[path] = true
	what := cmp.Or(path[strings.LastIndexByte(path, '.')+1:], "the file")
	d.fault(n, path, "%s must be %s, not %s", what, want, describe(n))
}

func describe(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	}
	if n.ShortTag() == "!!bool" {
		return n.Value + " (a boolean; put it in quotes to use it as text)"
	}
	return fmt.Sprintf("%.200q", n.Value)
}

// value decodes n into v. How deep it goes is bounded by the type of v.
func (d *decoder) value(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if !d.count(n, path) {
		return
	}
	if _, ok := d.lines[path]; !ok {
		d.lines[path] = n.Line
	}
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" {
		return // "sites:" with nothing after it declares none
	}
	if !d.fits(n, path) {
		return
	}
	if v.Kind() == reflect.Pointer { // A pointer tells zero from a key that is left out.
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if _, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		d.text(n, v, path)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		d.structure(n, v, path)
	case reflect.Slice:
		d.list(n, v, path)
	case reflect.Map:
		d.settings(n, v, path)
	case reflect.String:
		if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!bool" {
			d.mistyped(n, path, "text")
			return
		}
		v.SetString(n.Value)
		if n.Style == yaml.LiteralStyle {
			d.blocks[path] = true
		}
	case reflect.Int, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		d.number(n, v, path)
	default:
		panic(fmt.Sprintf("manifest: the configuration has a field of the unsupported type %s", v.Type()))
	}
}

// fits reports whether a scalar is within the size limits, and records an error otherwise.
func (d *decoder) fits(n *yaml.Node, path string) bool {
	isZoneRecords := strings.HasPrefix(path, "zones[") && strings.HasSuffix(path, "].records")
	if len(n.Value) > maxText && !isZoneRecords {
		d.bad[path] = true
		d.fault(n, path, "the value has %d bytes, but the limit is %d", len(n.Value), maxText)
		return false
	}
	return true
}

func (d *decoder) text(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.ScalarNode {
		d.mistyped(n, path, "text")
		return
	}
	if err := v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(n.Value)); err != nil {
		d.bad[path] = true
		d.fault(n, path, "%s: %s", path[strings.LastIndexByte(path, '.')+1:], err)
	}
}

func (d *decoder) number(n *yaml.Node, v reflect.Value, path string) {
	var i int64
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!int" || n.Decode(&i) != nil {
		d.mistyped(n, path, "a whole number")
		return
	}
	if v.CanUint() {
		if i < 0 || v.OverflowUint(uint64(i)) {
			d.mistyped(n, path, fmt.Sprintf("a whole number from 0 to %d", uint64(1)<<v.Type().Bits()-1))
			return
		}
		v.SetUint(uint64(i))
		return
	}
	v.SetInt(i)
}

func (d *decoder) list(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.SequenceNode {
		d.mistyped(n, path, "a list")
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		d.value(item, v.Index(i), fmt.Sprintf("%s[%d]", path, i))
	}
}

// settings reads a mapping of text to text. Numbers and booleans are taken as
// they are written, since what a setting means is up to its driver.
func (d *decoder) settings(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		d.mistyped(n, path, "a mapping")
		return
	}
	if count := len(n.Content) / 2; count > maxSettings {
		d.bad[path] = true
		d.fault(n, path, "there are %d settings, but the limit is %d", count, maxSettings)
		return
	}
	v.Set(reflect.MakeMap(v.Type()))
	d.pairs(n, path, func(key, val *yaml.Node, at string) {
		if val.Kind != yaml.ScalarNode {
			d.mistyped(val, at, "text")
			return
		}
		if d.count(val, at) && d.fits(val, at) {
			v.SetMapIndex(reflect.ValueOf(key.Value), reflect.ValueOf(val.Value))
		}
	})
}

func (d *decoder) structure(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		d.mistyped(n, path, "a mapping")
		return
	}
	names := d.fieldsOf(v.Type())
	d.pairs(n, path, func(key, val *yaml.Node, at string) {
		i := slices.Index(names, key.Value)
		if i < 0 {
			d.fault(key, at, "unknown key %q. The allowed keys are: %s", key.Value, strings.Join(names, ", "))
			return
		}
		field := documentFields(v.Type())[i]
		value := v.FieldByIndex(field.Index)
		d.value(val, value, at)
		isWritten := val.ShortTag() != "!!null" && !d.bad[at] && !d.stopped()
		if isWritten && isAmbiguousZero(field, value) {
			d.bad[at] = true
			d.fault(val, at, "%v", settings.ZeroError(key.Value, val.Value))
		}
	})
}

// isAmbiguousZero reports whether a number is 0 although the field uses 0 for "not set". The author
// would get the default instead of what the file says.
func isAmbiguousZero(f reflect.StructField, v reflect.Value) bool {
	isOptional := strings.Contains(f.Tag.Get("yaml"), "omitempty")
	return isOptional && v.IsZero() && !settings.AllowsZero(f)
}

// pairs visits the keys of a mapping, each once, and notes their lines.
func (d *decoder) pairs(n *yaml.Node, path string, visit func(key, val *yaml.Node, at string)) {
	first := make(map[string]int, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, val := n.Content[i], n.Content[i+1]
		if val.Kind == yaml.AliasNode {
			val = val.Alias
		}
		if !d.count(key, path) {
			return
		}
		if len(key.Value) > maxKey {
			d.fault(key, path, "a key has %d bytes, but the limit is %d", len(key.Value), maxKey)
			continue
		}
		at := key.Value
		if path != "" {
			at = path + "." + key.Value
		}
		if key.Kind != yaml.ScalarNode {
			d.fault(key, path, "a key must be text, not %s", describe(key))
			continue
		}
		if line, dup := first[key.Value]; dup {
			d.fault(key, at, "duplicate key %q (first used on line %d)", key.Value, line)
			continue
		}
		first[key.Value] = key.Line
		d.lines[at] = key.Line
		visit(key, val, at)
	}
}

// fieldsOf returns the YAML names of the fields of a struct, in their order.
func (d *decoder) fieldsOf(t reflect.Type) []string {
	if d.fields[t] == nil {
		for _, field := range documentFields(t) {
			d.fields[t] = append(d.fields[t], yamlName(field))
		}
	}
	return d.fields[t]
}

func yamlName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return name
}

// numFields counts the fields of a struct that a document has: a configuration ends with its index.
func numFields(t reflect.Type) int {
	if t == reflect.TypeFor[witness.Config]() {
		return t.NumField() - 1
	}
	return t.NumField()
}

var documentFieldCache sync.Map // It maps a reflect.Type to a []reflect.StructField.

// documentFields returns the fields that are keys in a document, including those of embedded structs.
func documentFields(t reflect.Type) []reflect.StructField {
	fields, ok := documentFieldCache.Load(t)
	if !ok {
		isHidden := func(f reflect.StructField) bool { return f.Anonymous || !f.IsExported() }
		fields = slices.DeleteFunc(reflect.VisibleFields(t), isHidden)
		documentFieldCache.Store(t, fields)
	}
	return fields.([]reflect.StructField)
}
