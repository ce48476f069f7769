//go:build linux

package pid1

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestQnetdPart(t *testing.T) {
	const config = "node: w2\nhttp: {listen: \"10.0.2.12:8080\"}\n"
	more, err := withQnetd([]byte(config))
	if err != nil {
		t.Fatal(err)
	}
	whole := append([]byte(config), more...)
	open, err := ports(whole)
	if want := (port{unix.IPPROTO_TCP, 5403}); err != nil || !slices.Contains(open, want) {
		t.Errorf("%s\nopens %v, %v", whole, open, err)
	}
	if again, err := withQnetd(whole); again != nil || err != nil {
		t.Errorf("a configuration that has the part gets it once more: %s, %v", again, err)
	}
}
