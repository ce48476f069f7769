package jsonstream

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestObject(t *testing.T) {
	var out strings.Builder
	o := NewObject(&out)
	o.Fields(struct{}{})
	o.Fields(map[string]int{"a": 1, "b": 2})
	Array(o, "none", slices.Values([]int(nil)))
	Array(o, "some", slices.Values([]string{"x", "y"}))
	o.Field("nested", func(w io.Writer) error { return NewObject(w).Close() })
	o.Fields(struct{}{})
	if err := o.Close(); err != nil {
		t.Fatal(err)
	}
	if want := `{"a":1,"b":2,"none":[],"some":["x","y"],"nested":{}}`; out.String() != want {
		t.Errorf("got %s, want %s", out.String(), want)
	}
}

func TestCloseReturnsAnEarlierError(t *testing.T) {
	for name, add := range map[string]func(*Object){
		"number":              func(o *Object) { o.Fields(1) },
		"unsupported element": func(o *Object) { Array(o, "a", slices.Values([]any{func() {}, 1})) },
		"failed value":        func(o *Object) { o.Field("a", func(io.Writer) error { return errors.New("failed") }) },
	} {
		o := NewObject(io.Discard)
		add(o)
		o.Fields(map[string]int{"b": 1})
		if o.Close() == nil {
			t.Errorf("%s: Close returned no error", name)
		}
	}
}
