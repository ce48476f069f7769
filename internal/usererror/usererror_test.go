package usererror

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

func TestPrint(t *testing.T) {
	missing := &fs.PathError{Op: "open", Path: "ca.key", Err: fs.ErrNotExist}
	long := strings.Repeat("very ", 20) + "long"
	for _, c := range []struct {
		name string
		err  error
		want string
	}{
		{"one sentence", errors.New("cannot fence db1: timeout"), "cannot fence db1: timeout"},
		{
			"several sentences", errors.New("cannot fence db1. db2 is off. Power it on"),
			"cannot fence db1.\n  db2 is off.\n  Power it on",
		},
		{
			"a raw error", fmt.Errorf("cannot start: %w", fmt.Errorf("cannot read the key: %w", missing)),
			"cannot start: cannot read the key:\n  open ca.key: file does not exist",
		},
		{
			"a label before a raw error", fmt.Errorf("cannot start. Cause: %w", missing),
			"cannot start.\n  Cause: open ca.key: file does not exist",
		},
		{"only a raw error", missing, "open ca.key: file does not exist"},
		{"one word before a raw error", fmt.Errorf("--ca: %w", missing), "--ca: open ca.key: file does not exist"},
		{
			"a long sentence", errors.New("db1: cannot be fenced: dial tcp: " + long),
			"db1: cannot be fenced:\n  dial tcp: " + long,
		},
		{"no punctuation", errors.New(long), strings.Repeat("very ", 16) + "very\n  ... very very very long"},
		{
			"quotes and parentheses", errors.New("unknown name \"a\\\". B\" (c. D) in `e. F`. Check it"),
			"unknown name \"a\\\". B\" (c. D) in `e. F`.\n  Check it",
		},
		{
			"a DNS name", errors.New("zone example.org. has no key for example.org. Add one"),
			"zone example.org. has no key for example.org.\n  Add one",
		},
		{
			"a list", errors.New("a.yaml:1: no name. Add one\na.yaml:2: no host. Add one\n  indented\n"),
			"a.yaml:1: no name. Add one\n  a.yaml:2: no host. Add one\n  indented",
		},
		{"control characters", errors.New("a\x1b[2Jb"), "a\uFFFD[2Jb"},
		{"no text", errors.New(""), ""},
	} {
		var out strings.Builder
		Print(&out, "witnessctl", c.err)
		if want := "witnessctl: " + c.want + "\n"; out.String() != want {
			t.Errorf("%s: got\n%swant\n%s", c.name, out.String(), want)
		}
	}
}

func TestWidthIncludesTheProgramName(t *testing.T) {
	const prefix = "witnessctl: cannot fence: "
	for length, wantLines := range map[int]int{Width: 1, Width + 1: 2} {
		var out strings.Builder
		Print(&out, "witnessctl", errors.New("cannot fence: "+strings.Repeat("ü", length-len(prefix))))
		if got := strings.Count(out.String(), "\n"); got != wantLines {
			t.Errorf("%d characters were printed as %d lines, want %d", length, got, wantLines)
		}
	}
}

func TestUnfoldRestoresTheMessage(t *testing.T) {
	err := fmt.Errorf("cannot start. The key is missing: %w", &fs.PathError{Op: "open", Path: "k", Err: fs.ErrNotExist})
	var out strings.Builder
	Print(&out, "witnessd", err)
	if got, want := Unfold(out.String()), "witnessd: "+err.Error()+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
