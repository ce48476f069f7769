// Package must has helpers that end a test when its setup fails. It is not an assertion library: a
// test checks its actual subject itself, with its own messages.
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

// ReadFile returns the contents of a file, and ends the test if the file cannot be read.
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

// Equal marks the test as failed if got differs from want, and lets the test continue. The values
// in why are added to the message.
func Equal[T comparable](t testing.TB, got, want T, why ...any) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v %v", got, want, why)
	}
}

// Contain marks the test as failed for each part that text does not contain, and lets the test
// continue.
func Contain(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in: %s", part, text)
		}
	}
}
