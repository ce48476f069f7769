//go:build linux

package pid1

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestRestoreFiles(t *testing.T) {
	for names, want := range map[string]string{
		"q-2026.backup ._q-2026.backup ANNA.KEY notes.txt": "map[backup.key:ANNA.KEY " +
			"quorate.backup:q-2026.backup]",
		"a.backup a.key audit.json clock.txt": "clock.txt:clock.txt keys.json:audit.json",
		"a.backup b.backup a.key":             "2 files matching *.backup",
		"a.backup":                            "0 files matching *.key",
		"a.backup a.key " + strings.Repeat("x", 100) + "clock.txt": "larger than",
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(names) {
			must.WriteFile(t, filepath.Join(dir, name), name)
		}
		files, err := readRestoreFiles(dir)
		if got := fmt.Sprintf("%s %v", files, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s", names, got)
		}
	}
}

func TestParseRecovery(t *testing.T) {
	const rest = "cluster: quorate\r\ni_have_lost: w2, w3\r\n"
	for text, want := range map[string]string{
		"\ufeffwitness: w1\r\nclock: 2026-12-24T18:00:00Z\r\n" + rest: "{w1 quorate [w2 w3]  2026-12-24T18:00:00Z}",
		"witness: w2\n" + rest:                "is for witness w2",
		"witness: w1\ndry_run: true\n" + rest: "dry_run",
		"witness: w1\ni_have_lost: [w2]":      "must contain the keys",
		"":                                    "must contain the keys",
	} {
		if got := fmt.Sprint(parseRecovery([]byte(text), "w1")); !strings.Contains(got, want) {
			t.Errorf("%q: %s", text, got)
		}
	}
}
