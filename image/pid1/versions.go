//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/image/update"
)

const (
	versionHistoryFile = dataDir + "/version.yaml"
	// eventQueueDir is a subdirectory of witnessDataDir. witnessd reads the events in it, and
	// removes those that it has written to the Raft log.
	eventQueueDir   = "versions"
	maxQueuedEvents = 50 // maxQueuedEvents limits the queue while the Raft log accepts no events.
)

// versionHistory is what the machine remembers about its versions across reboots. The outcome of an
// upgrade goes into the event log, but the version that installs an update is not running when that
// outcome becomes known.
type versionHistory struct {
	Runs  string        // Runs is the version that ran last.
	Trial *update.Event // Trial describes an installed update until it is confirmed or gone.
}

// readVersionHistory returns the saved history, which is empty if there is no file. It logs other
// errors.
func readVersionHistory() (p versionHistory) {
	raw, err := os.ReadFile(versionHistoryFile)
	if err == nil {
		err = yaml.Unmarshal(raw, &p)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logf("cannot read the version history of this machine: %v", err)
	}
	return p
}

func (p versionHistory) save() error { return saveYAML(versionHistoryFile, p) }

// afterBoot returns the history to save now that the version running has booted, and the event to
// report, if any. onTrial means that the running version is not confirmed yet. noAttemptsLeft means
// that the update in p.Trial has used up its boot attempts.
//
// If the update is not the running version, it was rolled back if it has no attempts left.
// Otherwise it was lost, for example in a power failure while it was being written.
func (p versionHistory) afterBoot(running string, onTrial, noAttemptsLeft bool) (versionHistory, *update.Event) {
	finish := func(event update.Event, step string) (versionHistory, *update.Event) {
		event.Step = step
		return versionHistory{Runs: running}, &event
	}
	switch trial := p.Trial; {
	case trial != nil && trial.Version == running && onTrial:
		return p, nil
	case trial != nil && trial.Version == running:
		return finish(*trial, update.StepConfirmed)
	case trial != nil && noAttemptsLeft:
		return finish(*trial, update.StepRolledBack)
	case trial != nil:
		return finish(*trial, update.StepLost)
	case p.Runs != "" && p.Runs != running:
		return finish(update.Event{Version: running, Before: p.Runs}, update.StepFound)
	}
	return versionHistory{Runs: running}, nil
}

// recordRunningVersion compares the running version with the saved history, queues an event for a
// finished upgrade or an unexpected version, and saves the new history. onTrial means that the
// running version is not confirmed yet.
func recordRunningVersion(loader bootLoader, running string, onTrial bool) error {
	before := readVersionHistory()
	noAttemptsLeft := before.Trial != nil && loader.hasNoAttemptsLeft(before.Trial.Version)
	after, event := before.afterBoot(running, onTrial, noAttemptsLeft)
	if event != nil {
		if err := queueEvent(*event); err != nil {
			return err
		}
	}
	if after == before {
		return nil
	}
	return after.save()
}

// queueEvent writes an event to the next numbered file in eventQueueDir, from where the witness
// adds it to the Raft log. It returns an error if the queue is full.
func queueEvent(event update.Event) error {
	raw, err := yaml.Marshal(event)
	if err != nil {
		return err
	}
	waiting, err := filepath.Glob(filepath.Join(witnessDataDir, eventQueueDir, "*.yaml"))
	if err != nil || len(waiting) >= maxQueuedEvents {
		return errors.Join(fmt.Errorf("the appliance's event queue is full (%d events). This affects only the event "+
			"log. Check that the witness is running and has a quorum", len(waiting)), err)
	}
	number := 0
	if len(waiting) > 0 { // Glob sorts the names, so the last one has the highest number.
		number, _ = strconv.Atoi(strings.TrimSuffix(filepath.Base(waiting[len(waiting)-1]), ".yaml"))
	}
	return writeWitnessFile(witnessDataDir, fmt.Sprintf("%s/%08d.yaml", eventQueueDir, number+1), raw)
}
