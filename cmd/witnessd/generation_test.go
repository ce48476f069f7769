package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"quorate/hw"
)

func TestDoctorOnGeneration(t *testing.T) {
	cpu, id := &fstest.MapFile{Data: []byte("flags : fpu hypervisor")}, hw.GenerationFile[1:]
	for name, c := range map[string]struct {
		files  fstest.MapFS
		ignore bool
		want   string
	}{
		"metal":      {nil, false, "[]"},
		"none":       {fstest.MapFS{"proc/cpuinfo": cpu}, false, "shows no generation ID"},
		"ignored":    {fstest.MapFS{"proc/cpuinfo": cpu}, true, "[]"},
		"unreadable": {fstest.MapFS{"proc/cpuinfo": cpu, id: {}}, false, "cannot be read"},
		"there":      {fstest.MapFS{"proc/cpuinfo": cpu, id: {Data: make([]byte, 4096)}}, false, "[]"},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, c.files); err != nil {
			t.Fatal(err)
		}
		got := (&HardwareConfig{root: hw.Root(dir), IgnoreGeneration: c.ignore}).checkGeneration()
		if (len(got) == 0) != (c.want == "[]") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestUnitGivesTheGeneration(t *testing.T) {
	unit, err := os.ReadFile("../../image/package/witnessd.service")
	if err != nil || !strings.Contains(string(unit), "quorate "+hw.GenerationFile) {
		t.Errorf("the unit does not give %s to the witness: %v", hw.GenerationFile, err)
	}
}
