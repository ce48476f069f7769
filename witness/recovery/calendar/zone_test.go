package calendar

import (
	"archive/zip"
	"flag"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write zones.txt")

// Each zone of Go's copy of IANA's data is known and agrees with it, but for those that no rule describes.
func TestZones(t *testing.T) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	all, err := zip.OpenReader(strings.TrimSpace(string(root)) + "/lib/time/zoneinfo.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	byRules, lines := map[string][]string{}, ""
	for _, f := range all.File {
		data, _ := fs.ReadFile(all, f.Name)
		full, err := time.LoadLocationFromTZData(f.Name, data)
		if err != nil || !strings.Contains(f.Name, "/") {
			continue
		}
		parts := strings.Split(string(data), "\n")
		rule := parts[len(parts)-2]
		ours, same := byRule(f.Name, rule), true
		for at := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() < 2030 && same; at = at.Add(49 * time.Hour) {
			same = sinceMidnight(at.In(ours)) == sinceMidnight(at.In(full))
		}
		if same {
			byRules[rule] = append(byRules[rule], f.Name)
		} else {
			t.Log("no rule describes", f.Name)
		}
	}
	for _, rule := range slices.Sorted(maps.Keys(byRules)) {
		lines += rule + " " + strings.Join(byRules[rule], " ") + "\n"
	}
	if *update {
		err = os.WriteFile("zones.txt", []byte(lines), 0o644)
	} else if lines != zones {
		t.Error("this Go has other zones: run go test -update")
	}
	if err != nil || len(byRules) < 50 {
		t.Error(len(byRules), "rules;", err)
	}
}
