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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

const (
	// reportInterval is short, because the machine reboots soon after init has written an event.
	reportInterval      = time.Second
	reportRetryInterval = 5 * time.Second
	proposeTimeout      = 10 * time.Second
)

// EventReporter records in the Raft log the update and settings events that the appliance's init
// process reports. Init writes one file for each event to Dir. The reporter deletes a file after
// its event is committed.
type EventReporter struct {
	Node witness.Node
	Dir  string
	Log  *slog.Logger
}

// Run polls for event files until ctx is canceled, and waits longer after a failure. It always
// returns nil.
func (v *EventReporter) Run(ctx context.Context) error {
	for wait := reportInterval; retry.Sleep(ctx, wait); {
		wait = tick.Until(reportInterval)
		if !v.reportEvents(ctx) {
			wait = reportRetryInterval
		}
	}
	return nil
}

// reportEvents proposes the event files in the order of their names, and deletes each after its
// event is committed. It logs and deletes a file that cannot be read. If a proposal or a deletion
// fails, it stops and returns false, so that the next call continues in order.
func (v *EventReporter) reportEvents(ctx context.Context) bool {
	files, _ := filepath.Glob(filepath.Join(v.Dir, "*.yaml")) // Glob fails only for a malformed pattern.
	for _, file := range files {
		raw, err := os.ReadFile(file)
		var event update.Event
		if err == nil {
			err = yaml.Unmarshal(raw, &event)
		}
		if err != nil {
			v.Log.Error(
				"an upgrade or settings change will be missing from the audit log. Its event file is unreadable",
				"file", file, "err", err,
			)
		} else {
			proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
			var cmd entry.Command = membership.ApplianceUpdate{
				Node:            v.Node.Name(),
				Step:            event.Step,
				Version:         event.Version,
				PreviousVersion: event.Before,
				By:              event.By,
				KeyID:           event.Key,
				Reason:          event.Reason,
			}
			// Only the event of a settings change describes a change. Any other event is about an
			// update.
			if event.Change != "" {
				cmd = membership.ApplianceSettingsChange{
					Node:   v.Node.Name(),
					Step:   event.Step,
					Change: event.Change,
					By:     event.By,
					Reason: event.Reason,
				}
			}
			_, err = v.Node.Propose(proposeCtx, cmd)
			cancel()
			if err != nil {
				return false // There is no leader now, or an older witness would not understand the command.
			}
		}
		if err := errors.Join(os.Remove(file), atomicfile.SyncDir(v.Dir)); err != nil {
			v.Log.Error("an upgrade or settings change may be logged twice. "+
				"Its event file cannot be removed from the queue",
				"err", err)
			return false
		}
	}
	return true
}
