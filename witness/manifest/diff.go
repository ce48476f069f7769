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

// The kinds of change.
const (
	Added   = "added"
	Removed = "removed"
	Changed = "changed"
)

// Change is one difference between two configurations. Secrets never appear in
// it: that one changed is all it says.
type Change struct {
	Op     string `json:"op" enum:"added,removed,changed"`
	Object string `json:"what" doc:"object or setting that changes, such as: cluster demo, member pg1: port"`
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

// Diff returns what changes from one configuration to another, in the order of
// the document. Named things are compared by name; their order means nothing.
func Diff(from, to *witness.Config) []Change {
	d := &differ{}
	d.structs("", "", reflect.ValueOf(*from), reflect.ValueOf(*to))
	return d.changes
}

type differ struct{ changes []Change }

func (d *differ) add(op, key, what, before, after string) {
	d.changes = append(d.changes, Change{Op: op, Object: what, Old: before, New: after, Effect: meaning(op, key)})
}

// structs compares two things. key is the way to them in the document, for their meaning.
func (d *differ) structs(key, what string, a, b reflect.Value) {
	for _, field := range documentFields(a.Type()) {
		name, x, y := yamlName(field), a.FieldByIndex(field.Index), b.FieldByIndex(field.Index)
		key := strings.TrimPrefix(key+"."+name, ".")
		switch {
		case named(x.Type()):
			d.lists(key, what, Singular(name), x, y)
		case name == "records":
			d.records(key, what, x.String(), y.String())
		case x.Kind() == reflect.Struct:
			d.structs(key, strings.TrimPrefix(what+", "+name, ", "), x, y)
		case x.Kind() == reflect.Map:
			d.settings(key, what+": "+name, x.Interface().(map[string]string), y.Interface().(map[string]string))
		default:
			if before, after := text(x), text(y); before != after {
				d.add(Changed, key, what+": "+name, before, after)
			}
		}
	}
}

// named says whether t is a list of things that are told apart by name. A name
// server is not: one name may have several addresses.
func named(t reflect.Type) bool {
	if t.Kind() != reflect.Slice || t.Elem().Kind() != reflect.Struct || t.Elem() == reflect.TypeFor[zone.NameServer]() {
		return false
	}
	_, ok := t.Elem().FieldByName("Name")
	return ok
}

func (d *differ) lists(key, within, word string, a, b reflect.Value) {
	title := func(name string) string { return strings.TrimPrefix(within+", "+word+" "+name, ", ") }
	before, after := byName(a), byName(b)
	for i := range a.Len() {
		name := a.Index(i).FieldByName("Name").String()
		if _, kept := after[nameOf(a.Index(i))]; !kept {
			d.add(Removed, key, title(name), brief(a.Index(i), name), "")
		}
	}
	for i := range b.Len() {
		name := b.Index(i).FieldByName("Name").String()
		if at, was := before[nameOf(b.Index(i))]; was {
			if !reflect.DeepEqual(a.Index(at).Addr().Interface(), b.Index(i).Addr().Interface()) { // most are, and this is cheap
				d.structs(key, title(name), a.Index(at), b.Index(i))
			}
		} else {
			d.add(Added, key, title(name), "", brief(b.Index(i), name))
		}
	}
}

// records compares texts of several lines by their lines.
func (d *differ) records(key, what, before, after string) {
	count := map[string]int{}
	for _, line := range recordLines(after) {
		count[line]++
	}
	for _, line := range recordLines(before) {
		if count[line]--; count[line] < 0 {
			d.add(Removed, key, what+", record", line, "")
		}
	}
	for _, line := range recordLines(after) {
		if count[line] > 0 {
			count[line]--
			d.add(Added, key, what+", record", "", line)
		}
	}
}

func recordLines(text string) []string {
	var out []string
	for line := range strings.Lines(text) {
		if line = strings.Join(strings.Fields(line), " "); line != "" {
			out = append(out, line)
		}
	}
	return out
}

// Singular returns the word for one thing of a list of the document: "host" for "hosts".
func Singular(list string) string {
	if list == "witnesses" {
		return "witness"
	}
	return strings.TrimSuffix(list, "s")
}

func byName(list reflect.Value) map[string]int {
	at := make(map[string]int, list.Len())
	for i := range list.Len() {
		at[nameOf(list.Index(i))] = i
	}
	return at
}

// nameOf returns what tells a thing from others of its kind.
func nameOf(v reflect.Value) string {
	name := v.FieldByName("Name").String()
	if v.Type() == reflect.TypeFor[zone.ZoneSpec]() && name != "" {
		return zone.CanonicalName(name)
	}
	return name
}

func (d *differ) settings(key, what string, a, b map[string]string) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	for _, k := range slices.Compact(keys) {
		before, had := a[k]
		after, has := b[k]
		if had == has && before == after {
			continue
		}
		if entry.IsSecretSetting(k) {
			before, after = masked(had), masked(has)
			if had && has {
				after = "(new secret)"
			}
		}
		d.add(Changed, key, what+"."+k, before, after)
	}
}

func masked(there bool) string {
	if there {
		return SecretMask
	}
	return ""
}

// text renders a plain value; the zero value is empty.
func text(v reflect.Value) string {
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
	if v.Kind() == reflect.Slice {
		items := make([]string, v.Len())
		for i := range items {
			items[i] = summary(v.Index(i))
		}
		return "[" + strings.Join(items, "; ") + "]"
	}
	return fmt.Sprint(v.Interface())
}

// brief is the summary of a thing whose name is said already.
func brief(v reflect.Value, name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(summary(v), "name "+name), ", ")
}

// summary renders a thing on one line, without its secrets.
func summary(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Struct:
		var parts []string
		for _, field := range documentFields(v.Type()) {
			if f := v.FieldByIndex(field.Index); !f.IsZero() {
				parts = append(parts, yamlName(field)+" "+summary(f))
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
		return strings.Join(recordLines(v.String()), "; ") // or one line is all there is
	}
	return text(v)
}
