package configref

import (
	"encoding"
	"fmt"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/witness/entry"
)

// The kinds of value. The names of the scalar kinds appear in the reference.
const (
	kindString   = "string"
	kindInteger  = "integer"
	kindNumber   = "number"
	kindBoolean  = "boolean"
	kindDuration = "duration"
	kindList     = "list"
	kindMap      = "map"     // The user chooses the keys.
	kindSection  = "section" // The keys are fixed.
	kindSetting  = "setting" // The value is text that a driver parses. Its example determines its kind.
)

// shape is the type of a value.
type shape struct {
	kind     string
	item     *shape // item is the type of the items of a list or a map.
	orString bool   // A list can also be written as one string.
	days     bool   // A duration can also be a whole number of days.

	minimum, maximum uint64 // They limit an integer. A maximum of 0 means no limit.
}

// shapes maps the path of each key that the code accepts to its type.
type shapes map[string]shape

// collectShapes returns the keys of a format. The candidates are the names that the settings of a
// driver could have.
func (f *format) collectShapes(candidates []string) shapes {
	all := shapes{}
	all.addFields("", f.goType, f)
	for path, t := range f.separate {
		all[path] = all.addType(path, t, f)
	}
	for list, drivers := range f.driverLists {
		for _, driver := range drivers.names {
			path := fmt.Sprintf("%s[].settings(%s)", list, driver)
			all[path] = shape{kind: kindSection}
			for _, name := range drivers.settingsOf(driver, candidates) {
				all[path+"."+name] = shape{kind: kindSetting}
			}
		}
	}
	return all
}

// addFields adds the fields of a struct under the names that the YAML decoder gives them.
func (all shapes) addFields(prefix string, t reflect.Type, f *format) {
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		pathName := name
		if pathName == "" {
			pathName = strings.ToLower(field.Name)
		}
		path := prefix + pathName
		isInline := strings.Contains(options, "inline")
		switch {
		case !field.IsExported(), name == "-", f.separate[path] != nil:
		case isInline && field.Type.Kind() == reflect.Map: // Its keys are in f.separate.
		case isInline:
			all.addFields(prefix, field.Type, f)
		default:
			s := all.addType(path, field.Type, f)
			if !settings.AllowsZero(field) && !f.emptyResets {
				s.minimum = 1
			}
			all[path] = s
		}
	}
}

// addType returns the shape of a Go type, and adds the keys that are nested in it.
func (all shapes) addType(path string, t reflect.Type, f *format) shape {
	parsesItself := reflect.PointerTo(t).Implements(reflect.TypeFor[yaml.Unmarshaler]()) ||
		reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	switch {
	case t == reflect.TypeFor[time.Duration](), t == reflect.TypeFor[entry.Duration]():
		return shape{kind: kindDuration, days: t == reflect.TypeFor[entry.Duration]()}
	case parsesItself && t.Kind() != reflect.Slice:
		return shape{kind: kindString}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return all.addType(path, t.Elem(), f)
	case reflect.Struct:
		all.addFields(path+".", t, f)
		return shape{kind: kindSection}
	case reflect.Slice:
		return shape{kind: kindList, item: new(all.addType(path+"[]", t.Elem(), f)), orString: parsesItself}
	case reflect.Map:
		return shape{kind: kindMap, item: new(all.addType(path+".*", t.Elem(), f))}
	case reflect.String:
		return shape{kind: kindString}
	case reflect.Bool:
		return shape{kind: kindBoolean}
	case reflect.Float64:
		return shape{kind: kindNumber}
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return shape{kind: kindInteger}
	case reflect.Uint16, reflect.Uint32:
		return shape{kind: kindInteger, maximum: uint64(1)<<t.Bits() - 1}
	}
	panic(fmt.Sprintf("%s has the unsupported type %s", path, t))
}

// settingShape returns the type of a driver's setting, which is that of its example.
func settingShape(example any) shape {
	switch value := example.(type) {
	case bool:
		return shape{kind: kindBoolean}
	case int:
		return shape{kind: kindInteger}
	case string:
		if _, err := time.ParseDuration(value); err == nil && value != "0" {
			return shape{kind: kindDuration}
		}
	}
	return shape{kind: kindString}
}

// displayName returns the name of the type for the reference.
func (s shape) displayName(plural bool) string {
	suffix := ""
	if plural {
		suffix = "s"
	}
	switch s.kind {
	case kindList:
		return "list" + suffix + " of " + s.item.displayName(true)
	case kindMap:
		return "mapping" + suffix + " of " + s.item.displayName(true)
	case kindSection:
		return "mapping" + suffix
	}
	return s.kind + suffix
}
