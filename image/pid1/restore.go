//go:build linux

package pid1

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// restoreDir contains a backup and its key. This machine uses them to become the first witness
	// of a new witness cluster.
	restoreDir = bootDir + "/restore"
	// restoringFile exists while a restore is writing. The restored data is valid only once
	// witnessConfigFile exists, which is written last.
	restoringFile = dataDir + "/restoring"
)

var errConfigAndBackup = errors.New("the boot partition has both a witness configuration and a backup. " +
	"Remove either the `quorate` directory (configuration) or the `restore` directory (backup)")

// restoreFromBoot makes this machine a witness from the backup on the boot partition. It copies the
// files to the in-memory directory settings.RestoreDir, where becomeWitness looks for a backup to
// restore. If that fails, the files stay on the partition, and the console and the setup page (the
// web page for setting up a new machine) show the reason.
func (session *setupSession) restoreFromBoot() {
	s := &machineSettings{Settings: session.current.Load().Settings}
	files, err := readRestoreFiles(restoreDir)
	if s.Name == "" {
		err = errors.Join(err, fmt.Errorf("this witness has no name yet, so set `name` in %s", settingsFile))
	}
	if len(session.state.Load().Errors) > 0 {
		err = errors.Join(err, errors.New("the files on the boot partition have errors. Correct them first"))
	}
	for name, raw := range files {
		err = errors.Join(err, writeWitnessFile(filepath.Dir(settings.RestoreDir), restoreRelativePath(name), raw))
	}
	if err == nil {
		ctx, cancel := context.WithCancel(session.ctx)
		err = session.becomeWitness(ctx, s)
		cancel()
		s.workers.Wait()
		logIfError("cannot reset the network configuration", clearNetwork())
	}
	_ = os.RemoveAll(settings.RestoreDir) // A restore from the setup page provides its own files.
	if errors.As(err, new(*addressConflict)) {
		session.reportSetupError("address", withCause("the backup was not restored", err).Error())
	} else if err != nil {
		session.reportSetupError("", withCause("the backup in the `restore` directory was not restored", err).Error())
	}
}

// restoreRelativePath returns the path of a restore file relative to the parent of
// settings.RestoreDir. Init opens these files from the parent directory, because the witness does
// not own that one.
func restoreRelativePath(name string) string {
	return filepath.Join(filepath.Base(settings.RestoreDir), name)
}

// readRestoreFiles reads the files of a restore from dir, and returns them by their standard names.
// It recognizes each file by the end of its name, and requires the match to be unique. The backup
// and its key are required, and the other files are optional.
func readRestoreFiles(dir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, name := range []string{
		settings.BackupFile, settings.BackupKeyFile, settings.WitnessKeysFile, settings.ClockFile,
	} {
		ext := filepath.Ext(name)
		if name == settings.ClockFile {
			ext = name // Require the full name, because operators leave notes in other .txt files.
		}
		found := filesWithSuffix(dir, ext)
		if len(found) == 0 && name != settings.BackupFile && name != settings.BackupKeyFile {
			continue
		}
		if len(found) != 1 {
			return nil, fmt.Errorf(
				"found %d files matching *%s in the `restore` directory, but exactly one is required", len(found), ext,
			)
		}
		info, err := os.Stat(found[0])
		if limit := settings.RestoreLimits[name]; err == nil && info.Size() > limit {
			return nil, fmt.Errorf("%s is larger than the appliance's limit of %d bytes", info.Name(), limit)
		}
		if files[name], err = os.ReadFile(found[0]); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// filesWithSuffix returns the paths of the files in dir whose lowercase names end in suffix. It
// skips hidden files, which macOS creates alongside the real ones.
func filesWithSuffix(dir, suffix string) (found []string) {
	all, _ := os.ReadDir(dir) // An unreadable directory gives no files.
	for _, e := range all {
		if name := strings.ToLower(e.Name()); strings.HasSuffix(name, suffix) && name[0] != '.' {
			found = append(found, filepath.Join(dir, e.Name()))
		}
	}
	return found
}

// restoreBackup makes this machine a witness from the files in settings.RestoreDir. If that fails,
// it removes the data that it has written. witnessd opens the backup, so that the backup is not
// parsed with the privileges of init.
func (s *machineSettings) restoreBackup(ctx context.Context, address netip.Addr) error {
	defer os.RemoveAll(settings.RestoreDir)
	defer os.RemoveAll(settings.BootstrapDir)
	if fileExists(witnessDataDir, "raft") {
		return errors.New("this machine already has witness data (a Raft log). To erase that data, put a file named " +
			"factory-reset on the boot partition (QUORATE)")
	}
	// Most restores do not need this file.
	clockText, _ := readWitnessFile(filepath.Dir(settings.RestoreDir), restoreRelativePath(settings.ClockFile))
	if err := ensureTrustedClock(ctx, string(clockText), "the file restore/"+settings.ClockFile); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(settings.BootstrapDir), writeIfChanged(restoringFile, nil)); err != nil {
		return err
	}
	logf("restoring the backup as witness %s", s.Name)
	err := runProgram(ctx, "/bin/witnessd", "setup", "restore", "--name="+s.Name, "--address="+address.String(),
		"--site="+s.Site)
	unix.Sync()
	if err == nil {
		// witnessd has written the identity and the configuration of the restored witness to
		// BootstrapDir. Installing them completes the restore.
		err = copyWitnessDir(settings.BootstrapDir, configDir)
	}
	unix.Sync()
	if err != nil {
		return errors.Join(witnessdError(err), undoRestore())
	}
	return nil
}

// witnessdError returns the error message that witnessd printed, if err is an *exitError that
// contains one. Otherwise it returns err.
func witnessdError(err error) error {
	if e := (*exitError)(nil); errors.As(err, &e) {
		if _, reason, ok := strings.Cut(e.output, "witnessd: "); ok {
			return errors.New(reason)
		}
	}
	return err
}

// undoRestore removes the data of a restore that was started but not completed. In all other cases
// it does nothing.
func undoRestore() error {
	if !fileExists(restoringFile) || fileExists(witnessConfigFile) {
		return nil
	}
	removeErr := os.RemoveAll(witnessDataDir)
	mkdirErr := os.Mkdir(witnessDataDir, 0o700)
	chownErr := os.Chown(witnessDataDir, uid, gid)
	identityErr := removePartialIdentity(configDir)
	if err := errors.Join(removeErr, mkdirErr, chownErr, identityErr); err != nil {
		return fmt.Errorf("cannot remove the data of an incomplete restore: %w", err)
	}
	unix.Sync()
	return os.Remove(restoringFile)
}

// finishRestore overwrites and removes backup keys on the boot partition of a witness, no matter
// how the machine became a witness. Anyone could read a key there, and after a factory reset the
// machine would use it to start a second witness cluster. After a completed restore, the function
// removes the whole restore directory.
func finishRestore() {
	keys := filesWithSuffix(restoreDir, filepath.Ext(settings.BackupKeyFile))
	toRemove := keys
	if fileExists(restoringFile) && fileExists(restoreDir) {
		toRemove = append(toRemove, restoreDir)
	} else if len(keys) > 0 {
		logf("the backup will not be restored because this machine is already a witness. For security, the appliance " +
			"now deletes the backup decryption key from the `restore` directory. Keep your own copy of the key, " +
			"because you need it to decrypt your backups")
	}
	if len(toRemove) > 0 {
		zeroErr := withWritableMount(bootDir, func() error { return zeroFiles(keys) })
		removeErr := removeFromBoot(toRemove)
		// The error of removeFromBoot is unwrapped, because the problem has its own advice.
		if err := errors.Join(cmp.Or(errors.Unwrap(removeErr), removeErr), zeroErr); err != nil {
			reportProblem("restore", hw.HardwareProblem{
				Severe: true,
				Text: "the key that decrypts backups may still be on the boot partition QUORATE. Erasing the key " +
					"failed. Cause: " +
					strings.Join(slices.Compact(strings.Split(err.Error(), "\n")), "; "),
				NextStep: "delete the `restore` directory from that partition, on another computer if necessary. " +
					"Anyone with the key can decrypt your backups",
			})
			return
		}
	}
	_ = os.Remove(restoringFile) // Usually the file does not exist.
}

// zeroFiles overwrites backup key files with zeros in place, because removing a file from FAT
// leaves its contents on the disk.
func zeroFiles(names []string) error {
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		info, err := f.Stat()
		if err == nil {
			_, err = f.Write(make([]byte, min(info.Size(), settings.RestoreLimits[settings.BackupKeyFile])))
		}
		if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// clockIsEstimated is set if the clock was advanced to the last known time at boot. Such a clock
// may be months behind.
var clockIsEstimated atomic.Bool

// ensureTrustedClock returns nil if the clock is good enough for a restore or a recovery. Both
// derive all further epochs (the counters that increase with each promotion) from the current time.
//
// The function first waits briefly for a time server to synchronize the clock. Without one, it uses
// the later of the battery-backed clock and providedText, the operator's optional RFC 3339 time,
// and advances the clock if necessary. source names the origin of providedText in error messages.
func ensureTrustedClock(ctx context.Context, providedText, source string) error {
	const pollInterval = 100 * time.Millisecond
	wait := queryTimeout + time.Second
	providedText = strings.TrimSpace(providedText)
	if providedText == "" && clockIsEstimated.Load() {
		// Also wait for a blocked switch port, because a failure requires a visit to the machine.
		wait += switchPortDelay
	}
	for range wait / pollInterval {
		if state, err := unix.Adjtimex(&unix.Timex{}); err == nil && state != unix.TIME_ERROR {
			return nil
		}
		if !retry.Sleep(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
	if providedText == "" {
		if clockIsEstimated.Load() {
			return fmt.Errorf("the clock of this machine may be wrong, because no time server has set it. A restore "+
				"or recovery needs the correct time. Add a time server to the `ntp` setting, or provide the current "+
				"time in %s", source)
		}
		return nil
	}
	provided, err := time.Parse(time.RFC3339, providedText)
	if err != nil {
		return fmt.Errorf("%s must contain the current time, in a form such as 2026-12-24T18:00:00Z", source)
	}
	if clockIsEstimated.Load() && provided.Before(buildTime()) {
		return fmt.Errorf("%s contains %s, which is before the build date of this Quorate version. "+
			"Provide the current time", source, providedText)
	}
	if time.Until(provided) <= 0 {
		return nil
	}
	logf("no time server responds. Setting the clock to %s, taken from %s",
		provided.UTC().Format(time.DateTime), source)
	return setClock(provided)
}
