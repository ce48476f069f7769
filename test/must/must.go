// Package must ends a test at an error of its preparation. It is no library of assertions: what a test is about, it
// checks and words itself.
package must

import (
	"os"
	"testing"
)

// NoError ends the test unless err is nil.
func NoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Read returns what a file holds.
func Read(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	NoError(t, err)
	return data
}

// Write writes a file that only its owner can read, and returns its name.
func Write[T ~string | ~[]byte](t testing.TB, name string, data T) string {
	t.Helper()
	NoError(t, os.WriteFile(name, []byte(data), 0o600))
	return name
}
