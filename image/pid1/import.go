//go:build linux

package pid1

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
)

// What an owner puts on the boot partition. Each is taken once, and removed.
const (
	settingsFile = "appliance.yaml"
	nodeFolder   = "quorate"       // a folder that `witnessctl init --witness` made
	resetFile    = "factory-reset" // forget everything
)

const (
	kept     = dataDir + "/" + settingsFile
	seedFile = dataDir + "/seed" // SHA-256 of the settings that NoCloud or the kernel gave last
	nodeName = "witnessd.yaml"   // with it a machine is a witness
	nodeFile = configDir + "/" + nodeName
)

var (
	errKnown  = errors.New("this machine is already a witness. To erase it, put a file named factory-reset on the boot partition (QUORATE)")
	seedNames = []string{"cidata", "CIDATA"}
)

// importSettings finds what this machine is to be: what it was told before, or by NoCloud or the
// kernel's command line, with what is new on the boot partition. There are always settings.
func importSettings(d *drivers) (*machineSettings, settings.SetupState) {
	s, told := &machineSettings{}, settings.SetupState{}
	note := func(err error) { told.Faults = append(told.Faults, settings.AsValidationErrors(err)...) }
	note(importReset())
	if raw, err := os.ReadFile(kept); err == nil {
		before, err := parseSettings(raw)
		s = cmp.Or(before, s)
		note(err)
	}
	witness := there(nodeFile)
	note(importBoot())
	if !there(nodeFile) || !there(kept) {
		seed, err := firstOf(func() (*machineSettings, error) { return readSeed(d) }, readKernel)
		if err == nil {
			seed, err = importSeed(seed, dataDir)
		} else if seed != nil {
			seed.Join = "" // not with half of the settings
		}
		s = cmp.Or(seed, s)
		note(err)
	}
	if raw, err := readOwn(configDir, nodeName); err == nil { // the folder of a fixed set names the witness
		s.Name = cmp.Or(nodeOf(raw), s.Name)
	}
	named, err := s.importFile(witness)
	note(err)
	told.Texts = s.ToMap()
	maps.Copy(told.Texts, named)
	return s, told
}

// importSeed keeps and returns settings that are not those of the last time: who came too late
// for his token gets another try with a new one.
func importSeed(s *machineSettings, dir string) (*machineSettings, error) {
	if s == nil {
		return nil, nil
	}
	sum, file := sha256.Sum256(fmt.Append(nil, s.ToMap())), filepath.Join(dir, filepath.Base(seedFile))
	if have, _ := os.ReadFile(file); bytes.Equal(have, sum[:]) {
		return nil, nil
	}
	if err := save(filepath.Join(dir, settingsFile), s); err != nil {
		return s, err
	}
	return s, write(file, sum[:])
}

// importFile merges the file on the boot partition into the settings, and returns what it names.
// One with a fault changes nothing, and stays.
func (s *machineSettings) importFile(witness bool) (map[string]string, error) {
	file := filepath.Join(bootDir, settingsFile)
	raw, _ := os.ReadFile(file) // none names nothing
	named, unread := settings.ParseOverrides(raw)
	if len(named) == 0 {
		return nil, unread
	}
	var next *settings.Settings
	var err error
	if witness {
		delete(named, "join") // as in the file with which it was set up
		delete(named, "site")
		config, _ := readOwn(configDir, nodeName)
		given, _ := remembered(leaseFile, addressOf(config))
		next, err = revise(&s.Settings, given, named)
	} else {
		next, err = s.Merge(named)
	}
	if err = append(settings.AsValidationErrors(unread), settings.AsValidationErrors(err)...).Err(); err != nil {
		return named, err
	}
	if change := s.Diff(next); witness && change != "" {
		say("%s changes these settings: %s", settingsFile, change)
		err = tell(update.Event{Step: update.StepFound, Change: change})
	}
	if s.Settings = *next; err != nil {
		say("cannot record the settings change for the event log: %v", err)
	}
	if err := s.keep(); err != nil {
		return named, err
	}
	return named, removeBoot([]string{file})
}

func importReset() error {
	file := filepath.Join(bootDir, resetFile)
	if !there(file) {
		return nil
	}
	say("factory reset: erasing the identity, settings and data of this witness")
	if err := forget(); err != nil {
		return err
	}
	return removeBoot([]string{file})
}

// firstOf returns the first settings that there are, and what was wrong until then.
func firstOf(sources ...func() (*machineSettings, error)) (*machineSettings, error) {
	var faults []error
	for _, source := range sources {
		s, err := source()
		if faults = append(faults, err); s != nil {
			return s, errors.Join(faults...)
		}
	}
	return nil, errors.Join(faults...)
}

func readKernel() (*machineSettings, error) {
	line, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return nil, err
	}
	return fromKernel(string(line))
}

// importBoot takes the folders that the owner has put on the boot partition. Each is removed there
// only when it is safe on the data partition: a power cut between the two means that
// it is taken again.
func importBoot() error {
	in := func(name string) string { return filepath.Join(bootDir, name) }
	var taken []string
	var faults []error
	if node := in(nodeFolder); there(node) {
		var err error
		if !there(nodeFile) && there(restoreDir) {
			err = errRestores
		} else if !there(nodeFile) || isRevised(node, configDir) {
			err = copyNode(node, configDir)
		} else if !isCopied(node, configDir) {
			err = errKnown
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("cannot import the directory `%s`: %w", nodeFolder, err))
		} else {
			taken = append(taken, node)
		}
	}
	if there(in(qnetdFolder)) {
		if err := copyQnetd(in(qnetdFolder)); err != nil {
			faults = append(faults, err)
		} else {
			taken = append(taken, in(qnetdFolder))
		}
	}
	if len(taken) == 0 {
		return errors.Join(faults...)
	}
	unix.Sync()
	return errors.Join(append(faults, removeBoot(taken))...)
}

// removeBoot removes files from the boot partition, one after the other: if the power
// goes, an order to forget is not left there alone.
func removeBoot(names []string) error {
	err := writable(bootDir, func() error {
		var faults []error
		for _, name := range names {
			faults = append(faults, os.RemoveAll(name))
			unix.Sync()
		}
		return errors.Join(faults...)
	})
	if err != nil {
		return fmt.Errorf("cannot delete %s from the boot partition. Delete these files manually, because they may contain secrets. Cause: %w", strings.Join(names, " "), err)
	}
	return nil
}

func forget() error {
	var faults []error
	for _, dir := range []string{configDir, logDir} {
		faults = append(faults, os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.Chown(dir, uid, gid))
	}
	for _, name := range []string{kept, restoringFile, recoverFile, restartsFile, leaseFile, seedFile, heldFile, filepath.Join(dataDir, changeFile)} {
		if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			faults = append(faults, err)
		}
	}
	unix.Sync()
	return errors.Join(faults...)
}

// keep writes the settings to the data partition.
func (s *machineSettings) keep() error { return save(kept, s) }
