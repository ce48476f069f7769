package textutil

import "testing"

func TestTruncate(t *testing.T) {
	for in, want := range map[string]string{
		"abcdef":  "abcdef",
		"abcdefg": "abc…",
		"abäcde":  "ab…",
		"a\xff":   "a\uFFFD",
	} {
		if got := Truncate(in, 6); got != want {
			t.Errorf("Truncate(%q, 6) = %q, want %q", in, got, want)
		}
	}
}
