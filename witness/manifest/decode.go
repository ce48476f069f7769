package manifest

import (
	"cmp"
	"encoding"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/routing"
)

// Limits bound the memory that reading a configuration takes. They apply to all documents together,
// and count every use of a YAML alias.
type Limits struct {
	MaxBytes int // MaxBytes limits the size of the files, and of all strings in them.
	// MaxAliasValues limits the number of values after the expansion of aliases. Files that contain
	// more values without any expansion are limited to their own number instead.
	MaxAliasValues int
}

var (
	// FullLimits apply to callers who may change the configuration.
	FullLimits = Limits{MaxBytes: MaxBytes, MaxAliasValues: 500_000}
	// ReaderLimits apply to all other callers, who must not be able to exhaust a witness's memory.
	ReaderLimits = Limits{MaxBytes: 128 << 10, MaxAliasValues: 20_000}
)

// budget tracks how much of the limits all documents together have used.
type budget struct {
	Limits
	writtenNodes int // writtenNodes counts the YAML nodes without expanding aliases.
	values       int // values counts the decoded nodes, including each use of an alias.
	textBytes    int // textBytes is the total size of the decoded scalars.
	errorCount   int
}

// maxDecodeErrors is the number of errors after which decoding stops.
const maxDecodeErrors = 10 * maxReportedErrors

// These constants limit the size of single values. Lists are limited by Limits and by the checks of
// each section.
const (
	maxText     = 64 << 10 // maxText limits the bytes of a string, except the records of a zone.
	maxSettings = 200      // maxSettings limits the entries in a mapping of settings.
	maxKey      = 128      // maxKey limits the bytes of a key.
)

// countNodes returns the number of nodes in a document, without following aliases.
func countNodes(n *yaml.Node) int {
	count := 1
	for _, inner := range n.Content {
		count += countNodes(inner)
	}
	return count
}

// decoder fills a Go value from the YAML nodes of one document. It records the line of every path,
// such as "hosts[0].name", and continues after an error so that all errors are reported at once.
type decoder struct {
	file  string
	lines map[string]int
	// blocks marks the literal block strings, whose lines follow the line of their key in the file.
	blocks map[string]bool
	// invalid marks the paths that could not be decoded. The path "" means that decoding has
	// stopped.
	invalid map[string]bool
	fields  map[reflect.Type][]string
	errs    api.ConfigErrors
	used    *budget
}

// addError records an error at the line of n. It stops decoding after maxDecodeErrors errors.
func (d *decoder) addError(n *yaml.Node, path, format string, args ...any) {
	d.errs = append(d.errs, api.ConfigError{
		File:    d.file,
		Line:    n.Line,
		Path:    path,
		Message: fmt.Sprintf(format, args...),
	})
	d.used.errorCount++
	if d.used.errorCount == maxDecodeErrors {
		d.stopWithError(n, path, "there are too many errors, so the rest of the configuration was not read")
	}
}

// stopWithError records an error and stops all further decoding. It does nothing if decoding has
// already stopped.
func (d *decoder) stopWithError(n *yaml.Node, path, format string, args ...any) {
	if !d.isStopped() {
		d.invalid[""] = true
		d.addError(n, path, format, args...)
	}
}

func (d *decoder) isStopped() bool { return d.invalid[""] }

// chargeBudget counts a node against the limits, and reports whether decoding may continue. This
// prevents a small file with many aliases from exhausting the memory.
func (d *decoder) chargeBudget(n *yaml.Node, path string) bool {
	d.used.values++
	d.used.textBytes += len(n.Value)
	if limit := max(d.used.MaxAliasValues, d.used.writtenNodes); d.used.values > limit {
		d.stopWithError(n, path, "the YAML aliases expand the file to more than %d values", limit)
	}
	if d.used.textBytes > d.used.MaxBytes {
		d.stopWithError(n, path, "the YAML aliases expand the file to more than %d bytes", d.used.MaxBytes)
	}
	return !d.isStopped()
}

// addTypeError marks path as invalid, and records that its value is not of the type that want
// describes.
func (d *decoder) addTypeError(n *yaml.Node, path, want string) {
	d.invalid[path] = true
	subject := cmp.Or(path[strings.LastIndexByte(path, '.')+1:], "the file")
	advice := ""
	if want == "text" && n.ShortTag() == "!!bool" {
		advice = ". Put the value in quotes if you mean it as text"
		switch subject {
		case "wait_for_all", "strict_lms":
			want, advice = `"yes" or "no"`, ""
		}
	}
	d.addError(n, path, "%s must be %s, not %s%s", subject, want, describeNode(n), advice)
}

// describeNode returns a short description of a YAML value for an error message.
func describeNode(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	}
	if n.ShortTag() == "!!bool" {
		return "the boolean " + n.Value
	}
	return fmt.Sprintf("%.200q", n.Value)
}

// decodeValue decodes node into target according to the target's type, and records the line of
// path. The type of target bounds the recursion, even if aliases form a cycle.
func (d *decoder) decodeValue(node *yaml.Node, target reflect.Value, path string) {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	if !d.chargeBudget(node, path) {
		return
	}
	if _, ok := d.lines[path]; !ok {
		d.lines[path] = node.Line
	}
	if node.Kind == yaml.ScalarNode && node.ShortTag() == "!!null" {
		return // A key without a value, such as "sites:", leaves the zero value.
	}
	if !d.checkScalarSize(node, path) {
		return
	}
	if target.Kind() == reflect.Pointer { // A pointer distinguishes an explicit zero from an omitted key.
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	if _, ok := target.Addr().Interface().(encoding.TextUnmarshaler); ok {
		d.decodeText(node, target, path)
		return
	}
	switch target.Kind() {
	case reflect.Struct:
		d.decodeStruct(node, target, path)
	case reflect.Slice:
		d.decodeList(node, target, path)
	case reflect.Map:
		d.decodeSettings(node, target, path)
	case reflect.String:
		if node.Kind != yaml.ScalarNode || node.ShortTag() == "!!bool" {
			d.addTypeError(node, path, "text")
			return
		}
		target.SetString(node.Value)
		if node.Style == yaml.LiteralStyle {
			d.blocks[path] = true
		}
	case reflect.Int, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		d.decodeInteger(node, target, path)
	case reflect.Bool:
		if node.ShortTag() != "!!bool" || node.Decode(target.Addr().Interface()) != nil {
			d.addTypeError(node, path, "true or false")
		}
	case reflect.Float64:
		d.decodeNumber(node, target, path)
	default:
		panic(fmt.Sprintf("manifest: the configuration has a field of the unsupported type %s", target.Type()))
	}
}

// checkScalarSize reports whether a scalar is within the size limit, and records an error
// otherwise.
func (d *decoder) checkScalarSize(n *yaml.Node, path string) bool {
	isZoneRecords := strings.HasPrefix(path, "zones[") && strings.HasSuffix(path, "].records")
	if len(n.Value) > maxText && !isZoneRecords {
		d.invalid[path] = true
		d.addError(n, path, "the value has %d bytes, but the limit is %d", len(n.Value), maxText)
		return false
	}
	return true
}

// decodeText decodes a scalar into v, whose address must implement encoding.TextUnmarshaler.
func (d *decoder) decodeText(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.ScalarNode {
		d.addTypeError(n, path, "text")
		return
	}
	if err := v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(n.Value)); err != nil {
		d.invalid[path] = true
		d.addError(n, path, "%s: %s", path[strings.LastIndexByte(path, '.')+1:], err)
	}
}

// decodeInteger decodes a YAML integer into the signed or unsigned integer v. It records an error
// if n is not an integer, or is out of range for an unsigned v.
func (d *decoder) decodeInteger(n *yaml.Node, v reflect.Value, path string) {
	var i int64
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!int" || n.Decode(&i) != nil {
		d.addTypeError(n, path, "a whole number")
		return
	}
	if v.CanUint() {
		if i < 0 || v.OverflowUint(uint64(i)) {
			d.addTypeError(n, path, fmt.Sprintf("a whole number from 0 to %d", uint64(1)<<v.Type().Bits()-1))
			return
		}
		v.SetUint(uint64(i))
		return
	}
	v.SetInt(i)
}

// decodeNumber decodes a YAML number into the float64 v. It rejects infinity and NaN, which JSON
// cannot represent.
func (d *decoder) decodeNumber(n *yaml.Node, v reflect.Value, path string) {
	var f float64
	isNumber := (n.ShortTag() == "!!int" || n.ShortTag() == "!!float") && n.Decode(&f) == nil
	if !isNumber || math.IsInf(f, 0) || math.IsNaN(f) {
		d.addTypeError(n, path, "a number")
		return
	}
	v.SetFloat(f)
}

// decodeList decodes a YAML sequence into the slice v.
func (d *decoder) decodeList(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.SequenceNode {
		d.addTypeError(n, path, "a list")
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		d.decodeValue(item, v.Index(i), fmt.Sprintf("%s[%d]", path, i))
	}
}

// decodeSettings decodes a mapping into the map[string]string v. Numbers and booleans keep their
// literal text, because only the driver knows what a setting means.
func (d *decoder) decodeSettings(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		d.addTypeError(n, path, "a mapping")
		return
	}
	if count := len(n.Content) / 2; count > maxSettings {
		d.invalid[path] = true
		d.addError(n, path, "this block has %d settings, but the limit is %d", count, maxSettings)
		return
	}
	v.Set(reflect.MakeMap(v.Type()))
	d.forEachPair(n, path, func(key, val *yaml.Node, keyPath string) {
		if val.Kind != yaml.ScalarNode {
			d.addTypeError(val, keyPath, "text")
			return
		}
		if d.chargeBudget(val, keyPath) && d.checkScalarSize(val, keyPath) {
			v.SetMapIndex(reflect.ValueOf(key.Value), reflect.ValueOf(val.Value))
		}
	})
}

// decodeStruct decodes a mapping into the struct v. It records an error for each unknown key, and
// for each explicit zero that would be mistaken for "not set".
func (d *decoder) decodeStruct(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		d.addTypeError(n, path, "a mapping")
		return
	}
	names := d.fieldsOf(v.Type())
	d.forEachPair(n, path, func(key, val *yaml.Node, keyPath string) {
		if isASPerWitness(v.Type(), key, val) {
			d.invalid[keyPath] = true
			d.addError(key, keyPath, "%s", routing.OneASAdvice)
			return
		}
		i := slices.Index(names, key.Value)
		if i < 0 {
			d.addError(key, keyPath, "unknown key %q. The allowed keys are: %s", key.Value, strings.Join(names, ", "))
			return
		}
		field := documentFields(v.Type())[i]
		value := v.FieldByIndex(field.Index)
		d.decodeValue(val, value, keyPath)
		isWritten := val.ShortTag() != "!!null" && !d.invalid[keyPath] && !d.isStopped()
		if isWritten && isAmbiguousZero(field, value) {
			d.invalid[keyPath] = true
			d.addError(val, keyPath, "%v", settings.ZeroError(key.Value, val.Value))
		}
	})
}

// isASPerWitness reports whether a key in a section of the given type tries to give the witnesses
// their own AS numbers. The schema cannot express that, and the usual error would not explain why.
func isASPerWitness(section reflect.Type, key, val *yaml.Node) bool {
	switch section {
	case reflect.TypeFor[membership.WitnessSpec]():
		return slices.Contains([]string{"as", "asn", "local_as", "bgp"}, key.Value)
	case reflect.TypeFor[routing.BGPSpec]():
		return key.Value == "local_as" && val.Kind != yaml.ScalarNode
	}
	return false
}

// isAmbiguousZero reports whether a number is 0 although the field uses 0 for "not set". The author
// would get the default instead of what the file says.
func isAmbiguousZero(f reflect.StructField, v reflect.Value) bool {
	isOptional := strings.Contains(f.Tag.Get("yaml"), "omitempty")
	return isOptional && v.IsZero() && !settings.AllowsZero(f)
}

// forEachPair calls visit for each key and value of a mapping, and records the line of each key. It
// records an error instead for a key that is too long, is not text, or is a duplicate.
func (d *decoder) forEachPair(node *yaml.Node, path string, visit func(key, val *yaml.Node, keyPath string)) {
	firstLine := make(map[string]int, len(node.Content)/2)
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, val := node.Content[i], node.Content[i+1]
		if val.Kind == yaml.AliasNode {
			val = val.Alias
		}
		if !d.chargeBudget(key, path) {
			return
		}
		if len(key.Value) > maxKey {
			d.addError(key, path, "the name of a YAML key has %d bytes, but the limit is %d", len(key.Value), maxKey)
			continue
		}
		keyPath := key.Value
		if path != "" {
			keyPath = path + "." + key.Value
		}
		if key.Kind != yaml.ScalarNode {
			d.addError(key, path, "a key must be text, not %s", describeNode(key))
			continue
		}
		if line, dup := firstLine[key.Value]; dup {
			d.addError(key, keyPath, "duplicate key %q (first used on line %d)", key.Value, line)
			continue
		}
		firstLine[key.Value] = key.Line
		d.lines[keyPath] = key.Line
		visit(key, val, keyPath)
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

// yamlName returns the key of a struct field from its yaml tag.
func yamlName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return name
}

// numFields returns the number of struct fields that can appear in a document. It excludes the last
// field of witness.Config, which is an internal index.
func numFields(t reflect.Type) int {
	if t == reflect.TypeFor[witness.Config]() {
		return t.NumField() - 1
	}
	return t.NumField()
}

var documentFieldCache sync.Map // It maps a reflect.Type to a []reflect.StructField.

// documentFields returns the fields that are keys in a document, including those of embedded
// structs.
func documentFields(t reflect.Type) []reflect.StructField {
	fields, ok := documentFieldCache.Load(t)
	if !ok {
		isHidden := func(f reflect.StructField) bool { return f.Anonymous || !f.IsExported() }
		fields = slices.DeleteFunc(reflect.VisibleFields(t), isHidden)
		documentFieldCache.Store(t, fields)
	}
	return fields.([]reflect.StructField)
}
