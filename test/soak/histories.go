package soak

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// historyLimits lists the constants that limit the histories of a witness, and their values in the
// soak test. With the real values, the histories would grow for days, which looks like a leak. With
// these values, they fill up much sooner, so a long run also tests the removal of old entries.
var historyLimits = []struct{ file, constant, value string }{
	{"witness/entry/log.go", "retainedEvents", "400"},
	{"witness/alert/state.go", "maxStoredAlerts", "15"},
	{"witness/cluster/registry.go", "keepActions", "15"},
	{"witness/cluster/registry.go", "keepRequests", "15"},
	{"witness/cluster/registry.go", "keepTransitions", "5"},
	{"witness/cluster/registry.go", "keepFindings", "2"},
	{"witness/recovery/apply.go", "maxFinishedExecutions", "8"},
	{"witness/recovery/synthetic/client.go", "retentionTime", "5 * time.Minute"},
	{"witness/leader/compact.go", "minHistoryAge", "2 * time.Minute"},
	{"witness/leader/compact.go", "minHistoryRevisions", "300"},
	{"witness/httpapi/watch.go", "maxETagHistory", "256"},
	{"witness/consensus/options.go", "o.SnapshotThreshold", "1024"},
	{"witness/consensus/options.go", "o.TrailingLogs", "1024"},
	{"witness/consensus/raftlog/store.go", "segmentSize", "1 << 20"},
}

// shortHistories returns an overlay that applies historyLimits.
func shortHistories(t testing.TB) lab.Overlay {
	t.Helper()
	overlay := lab.Overlay{}
	for _, limit := range historyLimits {
		path := filepath.Join(lab.ModuleRoot(t), limit.file)
		if overlay[path] == "" {
			overlay[path] = lab.ReadFile(t, path)
		}
		definition := regexp.MustCompile(`(?m)^((?:const |var |\t)` + limit.constant + ` += ).*$`)
		if len(definition.FindAllString(overlay[path], -1)) != 1 {
			t.Fatalf("%s does not define %s exactly once; update historyLimits", limit.file, limit.constant)
		}
		overlay[path] = definition.ReplaceAllString(overlay[path], "${1}"+limit.value)
	}
	return overlay
}
