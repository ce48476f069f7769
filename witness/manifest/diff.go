package manifest

import (
	"cmp"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// These are the values of Change.Op.
const (
	Added   = "added"
	Removed = "removed"
	Changed = "changed"
)

// Change is one difference between two configurations. It never contains a secret. For a secret, it
// only shows that the value has changed.
type Change struct {
	Op     string `json:"op" enum:"added,removed,changed"`
	Object string `json:"what" doc:"object or setting that changes, such as 'cluster demo, member pg1: port'"`
	Old    string `json:"old,omitempty"`
	New    string `json:"new,omitempty"`

	Effect string `json:"effect" doc:"description of the effect of the change"`
}

// String returns the change as a line of a diff.
func (c Change) String() string {
	switch c.Op {
	case Added:
		return strings.TrimSuffix(fmt.Sprintf("+ %s: %s", c.Object, c.New), ": ")
	case Removed:
		return strings.TrimSuffix(fmt.Sprintf("- %s: %s", c.Object, c.Old), ": ")
	}
	return fmt.Sprintf("~ %s: %s → %s", c.Object, cmp.Or(c.Old, "(default)"), cmp.Or(c.New, "(default)"))
}

// Diff returns the changes from one configuration to another, in the order of the document's
// sections. Named objects are matched by name, so their order does not matter.
func Diff(from, to *witness.Config) []Change {
	d := &differ{}
	d.compareStructs("", "", reflect.ValueOf(*from), reflect.ValueOf(*to))
	return d.changes
}

// differ collects the changes between two configurations. In its methods, key is the dotted schema
// path, such as "clusters.members.port", which selects the description of the effect. object is the
// label for the operator, such as "cluster demo, member pg1".
type differ struct{ changes []Change }

// addChange records one change together with the description of its effect.
func (d *differ) addChange(op, key, object, before, after string) {
	d.changes = append(d.changes, Change{
		Op:     op,
		Object: object,
		Old:    before,
		New:    after,
		Effect: describeEffect(op, key),
	})
}

// compareStructs records the differences between two structs of the same type, field by field.
func (d *differ) compareStructs(key, object string, from, to reflect.Value) {
	for _, field := range documentFields(from.Type()) {
		name := yamlName(field)
		oldValue := from.FieldByIndex(field.Index)
		newValue := to.FieldByIndex(field.Index)
		key := strings.TrimPrefix(key+"."+name, ".")
		switch {
		case isNamedList(oldValue.Type()):
			d.compareLists(key, object, Singular(name), oldValue, newValue)
		case name == "records":
			d.compareRecords(key, object, oldValue.String(), newValue.String())
		case oldValue.Kind() == reflect.Struct:
			d.compareStructs(key, strings.TrimPrefix(object+", "+name, ", "), oldValue, newValue)
		case oldValue.Kind() == reflect.Map:
			d.compareSettings(key, object+": "+name, oldValue.Interface().(map[string]string),
				newValue.Interface().(map[string]string))
		default:
			if before, after := formatValue(oldValue), formatValue(newValue); before != after {
				d.addChange(Changed, key, object+": "+name, before, after)
			}
		}
	}
}

// isNamedList reports whether t is a slice of structs that are identified by their Name field. Name
// servers are not, because one name may appear with several addresses.
func isNamedList(t reflect.Type) bool {
	if t.Kind() != reflect.Slice || t.Elem().Kind() != reflect.Struct {
		return false
	}
	if t.Elem() == reflect.TypeFor[zone.NameServer]() {
		return false
	}
	_, ok := t.Elem().FieldByName("Name")
	return ok
}

// compareLists records the removed, changed and added objects of two lists, matching them by name.
// kind is the noun for one object, and parentObject is the label of the object that has the list.
func (d *differ) compareLists(key, parentObject, kind string, from, to reflect.Value) {
	title := func(name string) string { return strings.TrimPrefix(parentObject+", "+kind+" "+name, ", ") }
	before, after := indexByName(from), indexByName(to)
	for i := range from.Len() {
		name := from.Index(i).FieldByName("Name").String()
		if _, kept := after[nameOf(from.Index(i))]; !kept {
			d.addChange(Removed, key, title(name), summarizeWithoutName(from.Index(i), name), "")
		}
	}
	for i := range to.Len() {
		name := to.Index(i).FieldByName("Name").String()
		index, existed := before[nameOf(to.Index(i))]
		if !existed {
			d.addChange(Added, key, title(name), "", summarizeWithoutName(to.Index(i), name))
			continue
		}
		oldItem := from.Index(index)
		newItem := to.Index(i)
		// Most objects are unchanged, and DeepEqual is cheaper than compareStructs.
		if !reflect.DeepEqual(oldItem.Addr().Interface(), newItem.Addr().Interface()) {
			d.compareStructs(key, title(name), oldItem, newItem)
		}
	}
}

// compareRecords records the lines that were removed from or added to the DNS records of a zone. It
// ignores the order of the lines and differences in whitespace, but counts duplicates.
func (d *differ) compareRecords(key, object, before, after string) {
	count := map[string]int{}
	for _, line := range recordLines(after) {
		count[line]++
	}
	for _, line := range recordLines(before) {
		if count[line]--; count[line] < 0 {
			d.addChange(Removed, key, object+", record", line, "")
		}
	}
	for _, line := range recordLines(after) {
		if count[line] > 0 {
			count[line]--
			d.addChange(Added, key, object+", record", "", line)
		}
	}
}

// recordLines returns the nonempty lines of text, with each run of whitespace reduced to one space.
func recordLines(text string) []string {
	var out []string
	for line := range strings.Lines(text) {
		if line = strings.Join(strings.Fields(line), " "); line != "" {
			out = append(out, line)
		}
	}
	return out
}

// Singular returns the noun for one object of a configuration list, such as "host" for "hosts".
func Singular(list string) string {
	switch list {
	case "witnesses":
		return "witness"
	case "third_parties":
		return "third-party"
	}
	return strings.TrimSuffix(list, "s")
}

// indexByName maps the name of each object in list to its index.
func indexByName(list reflect.Value) map[string]int {
	at := make(map[string]int, list.Len())
	for i := range list.Len() {
		at[nameOf(list.Index(i))] = i
	}
	return at
}

// nameOf returns the name that identifies an object within its list. Zone names are canonicalized,
// so that different spellings of one zone match.
func nameOf(v reflect.Value) string {
	name := v.FieldByName("Name").String()
	if v.Type() == reflect.TypeFor[zone.ZoneSpec]() && name != "" {
		return zone.CanonicalName(name)
	}
	return name
}

// compareSettings records the differences between two maps of driver settings, in key order. It
// masks the values of secret settings.
func (d *differ) compareSettings(key, object string, from, to map[string]string) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(from)), maps.Keys(to))
	slices.Sort(keys)
	for _, k := range slices.Compact(keys) {
		before, had := from[k]
		after, has := to[k]
		if had == has && before == after {
			continue
		}
		if entry.IsSecretSetting(k) {
			before, after = maskIfSet(had), maskIfSet(has)
			if had && has {
				after = "(new secret)"
			}
		}
		d.addChange(Changed, key, object+"."+k, before, after)
	}
}

// maskIfSet returns the placeholder for a secret that is set, and "" for one that is not.
func maskIfSet(isSet bool) string {
	if isSet {
		return SecretMask
	}
	return ""
}

// formatValue returns a scalar or a list as text. It returns "" for the zero value.
func formatValue(v reflect.Value) string {
	if v.IsZero() {
		return ""
	}
	if m, ok := v.Interface().(encoding.TextMarshaler); ok {
		out, err := m.MarshalText()
		if err != nil {
			return "unreadable: " + err.Error()
		}
		return string(out)
	}
	if v.Kind() == reflect.Pointer && v.Elem().Kind() == reflect.Struct && !v.Elem().IsZero() {
		return summarizeValue(v.Elem())
	}
	if v.Kind() == reflect.Slice {
		items := make([]string, v.Len())
		for i := range items {
			items[i] = summarizeValue(v.Index(i))
		}
		return "[" + strings.Join(items, "; ") + "]"
	}
	return fmt.Sprint(v.Interface())
}

// Settings returns each key that is set in a configuration item, with its value on one line as in a
// diff. The item must be a pointer to a struct, such as a *cluster.ClusterSpec.
func Settings(item any) map[string]string {
	v := reflect.ValueOf(item).Elem()
	settings := map[string]string{}
	for _, field := range documentFields(v.Type()) {
		f := v.FieldByIndex(field.Index)
		isEmptyList := (f.Kind() == reflect.Slice || f.Kind() == reflect.Map) && f.Len() == 0
		if !f.IsZero() && !isEmptyList {
			settings[yamlName(field)] = summarizeValue(f)
		}
	}
	return settings
}

// summarizeWithoutName is like summarizeValue, but omits the leading name, which the label of the
// change already shows.
func summarizeWithoutName(v reflect.Value, name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(summarizeValue(v), "name "+name), ", ")
}

// summarizeValue formats a value on one line, without its zero fields and with its secrets masked.
func summarizeValue(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Struct:
		var parts []string
		for _, field := range documentFields(v.Type()) {
			if f := v.FieldByIndex(field.Index); !f.IsZero() {
				parts = append(parts, yamlName(field)+" "+summarizeValue(f))
			}
		}
		return strings.Join(parts, ", ")
	case reflect.Map:
		var parts []string
		for k, val := range v.Interface().(map[string]string) {
			if entry.IsSecretSetting(k) {
				val = SecretMask
			}
			parts = append(parts, k+" "+val)
		}
		slices.Sort(parts)
		return "[" + strings.Join(parts, ", ") + "]"
	case reflect.String:
		return strings.Join(recordLines(v.String()), "; ") // A multi-line string is joined into one line.
	}
	return formatValue(v)
}
