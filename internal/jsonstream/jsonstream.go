// Package jsonstream writes a large JSON object in small parts. The output is the same as that of
// [json.Marshal] for the whole object.
//
// The package encoding/json builds its complete output in a buffer, even in an Encoder, and keeps
// that buffer for later calls. A process that often encodes small values therefore never frees the
// buffer of the largest value that it has encoded.
package jsonstream

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"iter"
)

// An Object writes one JSON object. After an error it writes nothing more, and [Object.Close]
// returns that error. Field names are written as they are, so they must not need escaping.
type Object struct {
	w         io.Writer
	encoded   bytes.Buffer
	hasFields bool
	err       error
}

// NewObject starts an object on w. The caller must call [Object.Close].
func NewObject(w io.Writer) *Object {
	o := &Object{w: w}
	o.writeString("{")
	return o
}

// Fields adds all fields of value, which must be encoded as a JSON object.
func (o *Object) Fields(value any) {
	raw := o.encode(value)
	switch {
	case o.err != nil:
	case raw[0] != '{':
		o.err = fmt.Errorf("internal error: a value of type %T is not encoded as a JSON object", value)
	case len(raw) > len("{}"):
		o.startField()
		o.write(raw[1 : len(raw)-1])
	}
}

// Field adds a field whose value is written by writeValue.
func (o *Object) Field(name string, writeValue func(io.Writer) error) {
	o.writeName(name)
	if o.err == nil {
		o.err = writeValue(o.w)
	}
}

// Array adds a field that holds an array, and encodes one element at a time. If there are no
// elements, the array is empty and not null.
func Array[T any](o *Object, name string, elements iter.Seq[T]) {
	o.writeName(name)
	o.writeString("[")
	separator := ""
	for element := range elements {
		o.writeString(separator)
		o.write(o.encode(element))
		separator = ","
	}
	o.writeString("]")
}

// Close ends the object. It returns the first error from encoding or writing.
func (o *Object) Close() error {
	o.writeString("}")
	return o.err
}

func (o *Object) startField() {
	if o.hasFields {
		o.writeString(",")
	}
	o.hasFields = true
}

func (o *Object) writeName(name string) {
	o.startField()
	o.writeString(`"` + name + `":`)
}

// encode returns the JSON form of value, which is valid until the next call.
func (o *Object) encode(value any) []byte {
	o.encoded.Reset()
	if o.err == nil {
		o.err = json.NewEncoder(&o.encoded).Encode(value)
	}
	return bytes.TrimSuffix(o.encoded.Bytes(), []byte("\n"))
}

func (o *Object) writeString(text string) {
	if o.err == nil {
		_, o.err = io.WriteString(o.w, text)
	}
}

func (o *Object) write(data []byte) {
	if o.err == nil {
		_, o.err = o.w.Write(data)
	}
}
