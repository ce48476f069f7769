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
	pastFile   = dataDir + "/version.yaml"
	newsFolder = "versions" // beside the log: witnessd reads it, and removes what is in the log
	mostNews   = 50         // that wait for a log that does not take them
)

// past is what a machine remembers of its versions. What happens to them gets into the
// log, but the one that installs a version is not the one that sees what becomes of it.
type past struct {
	Runs  string        // the version that ran last
	Trial *update.Event // the version that came, until it is kept or gone
}

func readPast() (p past) {
	raw, err := os.ReadFile(pastFile)
	if err == nil {
		err = yaml.Unmarshal(raw, &p)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		say("cannot read the version history of this machine: %v", err)
	}
	return p
}

func (p past) keep() error { return save(pastFile, p) }

// next returns what the start of a version tells, and what is remembered from then on.
// counted says that its tries are counted still; spent, that the one on trial has none left.
func (p past) next(running string, counted, spent bool) (past, *update.Event) {
	tell := func(n update.Event, step string) (past, *update.Event) {
		n.Step = step
		return past{Runs: running}, &n
	}
	switch t := p.Trial; {
	case t != nil && t.Version == running && counted:
		return p, nil
	case t != nil && t.Version == running:
		return tell(*t, update.StepConfirmed)
	case t != nil && spent:
		return tell(*t, update.StepRolledBack)
	case t != nil:
		return tell(*t, update.StepLost)
	case p.Runs != "" && p.Runs != running:
		return tell(update.Event{Version: running, Before: p.Runs}, update.StepFound)
	}
	return past{Runs: running}, nil
}

// recall compares the version that starts with what the machine remembers.
func recall(l loader, running string, counted bool) error {
	before := readPast()
	spent := before.Trial != nil && l.spent(before.Trial.Version)
	after, news := before.next(running, counted, spent)
	if news != nil {
		if err := tell(*news); err != nil {
			return err
		}
	}
	if after == before {
		return nil
	}
	return after.keep()
}

// tell leaves news for the witness, which gets them into the log.
func tell(n update.Event) error {
	raw, err := yaml.Marshal(n)
	if err != nil {
		return err
	}
	waiting, err := filepath.Glob(filepath.Join(logDir, newsFolder, "*.yaml"))
	if err != nil || len(waiting) >= mostNews {
		return errors.Join(fmt.Errorf("the event was not queued. %d earlier events are still waiting to be written to the Raft log", len(waiting)), err)
	}
	number := 0
	if len(waiting) > 0 { // the names are in order
		number, _ = strconv.Atoi(strings.TrimSuffix(filepath.Base(waiting[len(waiting)-1]), ".yaml"))
	}
	return export(logDir, fmt.Sprintf("%s/%08d.yaml", newsFolder, number+1), raw)
}
