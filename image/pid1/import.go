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

// An operator can put these files on the boot partition. Each is imported once and then removed.
const (
	settingsFile     = "appliance.yaml"
	witnessImportDir = "quorate"       // `witnessctl init --witness` creates this directory.
	resetFile        = "factory-reset" // This file requests that the witness be erased.
)

const (
	savedSettingsFile = dataDir + "/" + settingsFile
	// seedHashFile holds the SHA-256 of the settings that were last imported from NoCloud or the
	// kernel command line.
	seedHashFile      = dataDir + "/seed"
	witnessConfigName = "witnessd.yaml" // A machine is a witness if it has this configuration file.
	witnessConfigFile = configDir + "/" + witnessConfigName
)

var (
	errAlreadyWitness = errors.New("this machine is already a witness and keeps its configuration. To set it up " +
		"again, put a file named factory-reset on the boot partition (QUORATE). This erases the identity and data of " +
		"the witness")
	seedLabels = []string{"cidata", "CIDATA"}
)

// importSettings determines the settings of this machine at boot, after a factory reset if one is
// requested. It starts with the saved settings. On a machine that is not fully set up, new settings
// from cloud-init (NoCloud) or the kernel command line replace them. The settings file on the boot
// partition is merged in last.
//
// The returned settings are never nil. The returned state holds the values and the errors for the
// setup page.
func importSettings(drivers *driverLoader) (*machineSettings, settings.SetupState) {
	s, state := &machineSettings{}, settings.SetupState{}
	recordError := func(err error) { state.Errors = append(state.Errors, settings.AsValidationErrors(err)...) }
	recordError(applyFactoryReset())
	if raw, err := os.ReadFile(savedSettingsFile); err == nil {
		before, err := parseSettings(raw)
		s = cmp.Or(before, s)
		recordError(err)
	}
	wasWitness := fileExists(witnessConfigFile)
	recordError(importBootDirs())
	if !fileExists(witnessConfigFile) || !fileExists(savedSettingsFile) {
		seed, err := firstSettings(func() (*machineSettings, error) { return readSeed(drivers) }, readKernelSettings)
		// A seed with errors is used for this boot, but is not saved.
		if err == nil {
			seed, err = importSeed(seed, dataDir)
		} else if seed != nil {
			seed.Join = "" // Do not join with incomplete settings.
		}
		s = cmp.Or(seed, s)
		recordError(err)
	}
	// An existing witness configuration, such as one of a fixed set of witnesses, determines the
	// name.
	if raw, err := readWitnessFile(configDir, witnessConfigName); err == nil {
		s.Name = cmp.Or(witnessName(raw), s.Name)
	}
	overrides, err := s.importSettingsFile(wasWitness)
	recordError(err)
	state.Settings = s.ToMap()
	maps.Copy(state.Settings, overrides)
	return s, state
}

// importSeed saves and returns settings from NoCloud or the kernel command line (the seed) if they
// differ from the last imported seed. Otherwise it returns nil. A machine whose join token has
// expired can therefore try again with a new one.
func importSeed(s *machineSettings, dir string) (*machineSettings, error) {
	if s == nil {
		return nil, nil
	}
	sum := sha256.Sum256(fmt.Append(nil, s.ToMap()))
	file := filepath.Join(dir, filepath.Base(seedHashFile))
	if have, _ := os.ReadFile(file); bytes.Equal(have, sum[:]) {
		return nil, nil
	}
	if err := saveYAML(filepath.Join(dir, settingsFile), s); err != nil {
		return s, err
	}
	return s, writeIfChanged(file, sum[:])
}

// importSettingsFile merges the settings file on the boot partition into s, saves the result, and
// removes the file. It returns the values in the file. A file with an error changes nothing, and
// stays on the partition.
//
// If the machine is already a witness, its name cannot change, and a change of the other settings
// is queued for the event log. The saved DHCP lease supplies the values that would be lost when a
// static address replaces DHCP.
func (s *machineSettings) importSettingsFile(isWitness bool) (map[string]string, error) {
	file := filepath.Join(bootDir, settingsFile)
	raw, _ := os.ReadFile(file) // A missing file has no overrides.
	overrides, parseErr := settings.ParseOverrides(raw)
	if len(overrides) == 0 {
		return nil, parseErr
	}
	var next *settings.Settings
	var err error
	if isWitness {
		delete(overrides, "join") // The file with which the witness was set up may still contain these keys.
		delete(overrides, "site")
		config, _ := readWitnessFile(configDir, witnessConfigName)
		fromDHCP, _ := readSavedLease(leaseFile, advertisedAddress(config))
		next, err = mergeWitnessSettings(&s.Settings, fromDHCP, overrides)
	} else {
		next, err = s.Merge(overrides)
	}
	if err = append(settings.AsValidationErrors(parseErr), settings.AsValidationErrors(err)...).Err(); err != nil {
		return overrides, err
	}
	if change := s.Diff(next); isWitness && change != "" {
		logf("%s changes these settings: %s", settingsFile, change)
		err = queueEvent(update.Event{Step: update.StepFound, Change: change})
	}
	s.Settings = *next
	if err != nil {
		logf("applying the settings change without recording it in the event log. Cause: %v", err)
	}
	if err := s.saveSettings(); err != nil {
		return overrides, err
	}
	return overrides, removeFromBoot([]string{file})
}

// applyFactoryReset erases this witness if the reset file is on the boot partition, and then
// removes that file.
func applyFactoryReset() error {
	file := filepath.Join(bootDir, resetFile)
	if !fileExists(file) {
		return nil
	}
	logf("factory reset: erasing the identity, settings and data of this witness")
	if err := eraseWitnessData(); err != nil {
		return err
	}
	return removeFromBoot([]string{file})
}

// firstSettings calls the sources in order, and returns the first settings that are not nil, with
// the errors of all sources that it has called.
func firstSettings(sources ...func() (*machineSettings, error)) (*machineSettings, error) {
	var errs []error
	for _, source := range sources {
		s, err := source()
		errs = append(errs, err)
		if s != nil {
			return s, errors.Join(errs...)
		}
	}
	return nil, errors.Join(errs...)
}

// readKernelSettings returns the settings on the kernel command line, or nil if it has none.
func readKernelSettings() (*machineSettings, error) {
	line, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return nil, err
	}
	return fromKernelCmdline(string(line))
}

// importBootDirs imports the witness directory (a prepared configuration and identity) and the
// qnetd directory (quorum device certificates from an external CA) from the boot partition. A
// machine that is already a witness accepts only a new configuration for the same witness, or files
// that it has already copied. A new machine rejects the witness directory if the partition also has
// a backup to restore in restoreDir.
//
// Each directory is removed only after its copy has been synced to the data partition. After a
// power failure between the two steps, it is imported again.
func importBootDirs() error {
	bootPath := func(name string) string { return filepath.Join(bootDir, name) }
	var imported []string
	var errs []error
	if witnessDir := bootPath(witnessImportDir); fileExists(witnessDir) {
		var err error
		if !fileExists(witnessConfigFile) && fileExists(restoreDir) {
			err = errConfigAndBackup
		} else if !fileExists(witnessConfigFile) || isConfigUpdate(witnessDir, configDir) {
			err = copyWitnessDir(witnessDir, configDir)
		} else if !isCopied(witnessDir, configDir) {
			err = errAlreadyWitness
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot import the directory `%s`. Cause: %w", witnessImportDir, err))
		} else {
			imported = append(imported, witnessDir)
		}
	}
	if fileExists(bootPath(qnetdDir)) {
		if err := copyQnetd(bootPath(qnetdDir)); err != nil {
			errs = append(errs, err)
		} else {
			imported = append(imported, bootPath(qnetdDir))
		}
	}
	if len(imported) == 0 {
		return errors.Join(errs...)
	}
	unix.Sync()
	return errors.Join(append(errs, removeFromBoot(imported))...)
}

// removeFromBoot removes files and directories from the boot partition. It syncs after each one, so
// that they disappear in order, and a power failure does not leave a factory reset request behind
// alone.
func removeFromBoot(names []string) error {
	err := withWritableMount(bootDir, func() error {
		var errs []error
		for _, name := range names {
			errs = append(errs, os.RemoveAll(name))
			unix.Sync()
		}
		return errors.Join(errs...)
	})
	if err != nil {
		return fmt.Errorf("secrets may remain on the boot partition. Delete %s manually. Cause: %w",
			strings.Join(names, ", "), err)
	}
	return nil
}

// eraseWitnessData performs a factory reset. It deletes the configuration, the identity, the Raft
// log, the settings and the related state files from the data partition.
func eraseWitnessData() error {
	var errs []error
	for _, dir := range []string{configDir, witnessDataDir} {
		errs = append(errs, os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.Chown(dir, uid, gid))
	}
	for _, name := range []string{
		savedSettingsFile, restoringFile, recoverFile, rebootCountFile, leaseFile, seedHashFile, lastAddressFile,
		filepath.Join(dataDir, changeFile),
	} {
		if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	unix.Sync()
	return errors.Join(errs...)
}

// saveSettings writes the settings to the data partition.
func (s *machineSettings) saveSettings() error { return saveYAML(savedSettingsFile, s) }
