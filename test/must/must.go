// Package must ends a test at an error of its preparation. It is no library of assertions: what a test is about, it
// checks and words itself.
package must

import (
	"os"
	"strings"
	"testing"
)

// NoError ends the test unless err is nil.
func NoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ReadFile returns what a file holds.
func ReadFile(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	NoError(t, err)
	return data
}

// WriteFile writes a file that only its owner can read, and returns its name.
func WriteFile[T ~string | ~[]byte](t testing.TB, name string, data T) string {
	t.Helper()
	NoError(t, os.WriteFile(name, []byte(data), 0o600))
	return name
}

// Equal fails the test, which goes on, if two values differ. why is printed with them.
func Equal[T comparable](t testing.TB, got, want T, why ...any) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v %v", got, want, why)
	}
}

// Contain fails the test, which goes on, for each part that a text lacks.
func Contain(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in: %s", part, text)
		}
	}
}
