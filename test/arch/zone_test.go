package arch

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// zoneReaders are the files that may look up a time zone. The state machine calls none of the
// functions that do so. Witnesses can have different zone data, and their states would diverge.
var zoneReaders = []string{
	"witness/alert/spec.go",              // The leader routes and grades alerts.
	"witness/recovery/drill/schedule.go", // The leader schedules drills.
	"witness/recovery/rules.go",          // The leader checks freezes.
	"witness/host/drivers/drivers.go",    // The API checks a configuration before it is proposed.
}

func TestStateMachineLooksUpNoTimeZone(t *testing.T) {
	lookup := regexp.MustCompile(`(calendar\.(Parse|CheckZone)|time\.LoadLocation)\(`)
	for _, file := range goFiles(t) {
		if strings.HasSuffix(file, "_test.go") || !strings.HasPrefix(file, "witness/") {
			continue
		}
		found := lookup.Match(must.ReadFile(t, filepath.Join("../..", file)))
		if allowed := slices.Contains(zoneReaders, file); found != allowed {
			t.Errorf("%s: looks up a time zone: %t, is in zoneReaders: %t. Apply may only use calendar.Validate",
				file, found, allowed)
		}
	}
}
