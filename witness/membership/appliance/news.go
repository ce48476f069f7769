package appliance

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

const (
	versionsEvery = time.Second // the machine starts again soon after it has told
	versionsAgain = 5 * time.Second
	versionsTime  = 10 * time.Second
)

// EventReporter gets into the log what the first process of an appliance tells of its
// versions and settings. It leaves a file for each; a file goes when its news are in the log.
type EventReporter struct {
	Node witness.Node
	Dir  string
	Log  *slog.Logger
}

// Run looks for news until ctx ends.
func (v *EventReporter) Run(ctx context.Context) error {
	for wait := versionsEvery; retry.Sleep(ctx, wait); {
		if wait = versionsEvery; !v.tell(ctx) {
			wait = versionsAgain
		}
	}
	return nil
}

// tell proposes the news in their order; false if the log does not take them now.
func (v *EventReporter) tell(ctx context.Context) bool {
	files, _ := filepath.Glob(filepath.Join(v.Dir, "*.yaml")) // the pattern is right
	for _, file := range files {
		raw, err := os.ReadFile(file)
		var n update.Event
		if err == nil {
			err = yaml.Unmarshal(raw, &n)
		}
		if err != nil {
			v.Log.Error("cannot read the report of an upgrade or settings change, so it will be missing from the audit log", "file", file, "err", err)
		} else {
			pctx, cancel := context.WithTimeout(ctx, versionsTime)
			var news entry.Command = membership.ApplianceUpdate{
				Node: v.Node.Name(), Step: n.Step, Version: n.Version, PreviousVersion: n.Before, By: n.By, KeyID: n.Key, Reason: n.Reason,
			}
			if n.Change != "" {
				news = membership.ApplianceSettingsChange{Node: v.Node.Name(), Step: n.Step, Change: n.Change, By: n.By, Reason: n.Reason}
			}
			_, err = v.Node.Propose(pctx, news)
			cancel()
			if err != nil {
				return false // there is no leader now, or an older witness would not understand it
			}
		}
		if err := errors.Join(os.Remove(file), atomicfile.SyncDir(v.Dir)); err != nil {
			v.Log.Error("cannot delete the report of an upgrade or settings change, so its event may be logged twice", "err", err)
			return false
		}
	}
	return true
}
