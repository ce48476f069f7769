//go:build integration

package api

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// breaks returns what could break a program of one description that meets a witness of another, as "check METHOD path: text".
func breaks(t *testing.T, before, now string) (lines []string) {
	t.Helper()
	var found []struct{ ID, Operation, Path, Text string }
	out := inTools(t, `build github.com/oasdiff/oasdiff; bin/oasdiff breaking -f json --severity-levels "$3" "$1" "$2"`, before, now,
		lab.Write(t, t.TempDir(), "levels", "api-operation-id-removed err\nresponse-optional-property-removed err\n"))
	must.NoError(t, json.Unmarshal([]byte(out), &found))
	for _, f := range found {
		lines = append(lines, f.ID+" "+f.Operation+" "+f.Path+": "+f.Text)
	}
	return lines
}

// The promise of docs/api-stability.md.
func TestPromise(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	described := func(s lab.Setup) string {
		s.Single = true
		tr := l.Witnesses(t, s)
		return fetch(t, tr.Client.API(lab.Bound, nil), tr.Nodes[0], "openapi.json") + "/openapi.json"
	}
	now := described(lab.Setup{})
	found := breaks(t, described(lab.Setup{Prefix: "old", Offset: 20, Prepare: lab.Previous(t)}), now)
	for line := range strings.Lines(lab.Read(t, "testdata/accepted.txt")) {
		if check, pattern, ok := strings.Cut(strings.TrimSpace(line), " "); ok && check != "#" {
			n := len(found)
			if found = slices.DeleteFunc(found, func(f string) bool {
				text, ok := strings.CutPrefix(f, check+" ")
				return ok && regexp.MustCompile(pattern).MatchString(text)
			}); len(found) == n {
				t.Errorf("accepted.txt has a line that nothing needs: %s", line)
			}
		}
	}
	for _, f := range found {
		t.Error(f)
	}

	// A next release that breaks the promise in five ways.
	next := strings.NewReplacer(
		`"/v1/pools":`, `"/v1/all-pools":`, `"holder_host":`, `"host":`, `"operationId":"status"`, `"operationId":"get-status"`,
		`"approval","running",`, `"approval","paused","running",`, `"required":["op",`, `"required":["op","timeout",`,
	).Replace(lab.Read(t, now))
	must.NoError(t, lab.Has(strings.Join(breaks(t, now, lab.Write(t, t.TempDir(), "next.json", next)), "\n"),
		"api-path-removed-without-deprecation", "holder_host", "api-operation-id-removed", "`paused`", "request-property-became-required"))
}
