package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandsOfAnAppliance: what the first process calls has to be in the image, which
// has a few commands only.
func TestCommandsOfAnAppliance(t *testing.T) {
	files, err := filepath.Glob("../../../image/pid1/*.go")
	if err != nil {
		t.Fatal(err)
	}
	called := []string{"init"} // by the set-up page
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`"/bin/witnessctl", "([a-z-]+)"`).FindAllSubmatch(raw, -1) {
			called = append(called, string(m[1]))
		}
	}
	var there []string
	for _, c := range machineCommands(new(app)) {
		there = append(there, strings.Fields(c.use)[0])
	}
	slices.Sort(called)
	slices.Sort(there)
	if !slices.Equal(called, there) {
		t.Errorf("called: %v, in the image: %v", called, there)
	}
}
