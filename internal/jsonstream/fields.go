package jsonstream

import (
	"encoding"
	"encoding/json"
	"io"
	"reflect"
	"strings"
)

// LargeFields is like [Object.Fields] for a struct, but encodes its lists one element at a time. It
// does the same for the structs to which its fields point. In all those structs, each field must
// have a JSON name of its own, and an embedded field must be a plain struct without a tag.
func (o *Object) LargeFields(value any) { o.writeStructFields(reflect.ValueOf(value)) }

func (o *Object) writeStructFields(value reflect.Value) {
	for field, content := range value.Fields() {
		tag := field.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		switch {
		case field.Anonymous:
			o.writeStructFields(content)
		case !field.IsExported() || tag == "-":
		case name == "" || !isDivisible(content):
			// A struct with only this field leaves options such as omitempty to encoding/json.
			only := reflect.StructField{Name: field.Name, Type: field.Type, Tag: field.Tag}
			single := reflect.New(reflect.StructOf([]reflect.StructField{only}))
			single.Elem().Field(0).Set(content)
			o.Fields(single.Interface())
		case content.Kind() == reflect.Slice:
			Array(o, name, func(yield func(any) bool) {
				for i := range content.Len() {
					if !yield(content.Index(i).Addr().Interface()) {
						return
					}
				}
			})
		default:
			o.Field(name, func(w io.Writer) error {
				nested := NewObject(w)
				nested.writeStructFields(content.Elem())
				return nested.Close()
			})
		}
	}
}

// isDivisible reports whether a value is a list with elements or a pointer to a struct, and has the
// default encoding.
func isDivisible(value reflect.Value) bool {
	switch value.Interface().(type) {
	case json.Marshaler, encoding.TextMarshaler, interface{ IsZero() bool }:
		return false
	}
	if value.Kind() == reflect.Slice {
		return value.Len() > 0 && value.Type().Elem().Kind() != reflect.Uint8
	}
	return value.Kind() == reflect.Pointer && value.Elem().Kind() == reflect.Struct
}
