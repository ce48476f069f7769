//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// restoreDir has a backup and its key: this machine becomes the first witness of a new cluster with it.
	restoreDir = bootDir + "/restore"
	// restoringFile is there while a restore writes. What it has written counts only with nodeFile, which comes last.
	restoringFile = dataDir + "/restoring"
)

var errRestores = errors.New("the boot partition has both a witness configuration and a backup. " +
	"Remove either the `quorate` directory (configuration) or the `restore` directory (backup)")

// restoreFromBoot restores the backup on the boot partition. If that cannot be, the files stay, and the page says why.
func (n *newcomer) restoreFromBoot() {
	s := &machineSettings{Settings: n.known.Load().Settings}
	files, err := restoreFiles(restoreDir)
	if s.Name == "" || len(n.told.Load().Faults) > 0 {
		err = errors.Join(err, fmt.Errorf("set `name` in %s, and correct any errors in the files on the boot partition", settingsFile))
	}
	for name, raw := range files {
		err = errors.Join(err, export(filepath.Dir(settings.RestoreDir), restoring(name), raw))
	}
	if err == nil {
		ctx, cancel := context.WithCancel(n.ctx)
		err = n.become(ctx, s)
		cancel()
		s.work.Wait()
		sayFault("cannot reset the network configuration", clearNetwork())
	}
	_ = os.RemoveAll(settings.RestoreDir) // the page does it again
	if errors.As(err, new(*conflict)) {
		n.giveUp("address", "the backup was not restored: "+err.Error())
	} else if err != nil {
		n.giveUp("", "the backup in the `restore` directory was not restored: "+err.Error())
	}
}

// restoring names a file of a restore from the folder above, which is not the witness's.
func restoring(name string) string { return filepath.Join(filepath.Base(settings.RestoreDir), name) }

// restoreFiles reads the files of a restore. Each is known by the end of its name.
func restoreFiles(dir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, name := range []string{settings.BackupFile, settings.BackupKeyFile, settings.WitnessKeysFile, settings.ClockFile} {
		ext := filepath.Ext(name)
		if name == settings.ClockFile {
			ext = name // people leave notes
		}
		found := endingIn(dir, ext)
		if len(found) == 0 && name != settings.BackupFile && name != settings.BackupKeyFile {
			continue
		}
		if len(found) != 1 {
			return nil, fmt.Errorf("found %d files matching *%s in the `restore` directory, but exactly one is required", len(found), ext)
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

// endingIn lists files, but not the hidden ones that macOS puts beside them.
func endingIn(dir, end string) (found []string) {
	all, _ := os.ReadDir(dir) // then there are none
	for _, e := range all {
		if name := strings.ToLower(e.Name()); strings.HasSuffix(name, end) && name[0] != '.' {
			found = append(found, filepath.Join(dir, e.Name()))
		}
	}
	return found
}

// restore makes this machine a witness from what is in settings.RestoreDir, or leaves it as it was.
// The backup is opened by witnessd, without the rights of this process.
func (s *machineSettings) restore(ctx context.Context, address netip.Addr) error {
	defer os.RemoveAll(settings.RestoreDir)
	defer os.RemoveAll(settings.BootstrapDir)
	if there(logDir, "raft") {
		return errors.New("this machine already has the Raft log of a witness. " +
			"To erase it, put a file named factory-reset on the boot partition (QUORATE)")
	}
	now, _ := readOwn(filepath.Dir(settings.RestoreDir), restoring(settings.ClockFile)) // most need none
	if err := trustClock(ctx, string(now), "the file restore/"+settings.ClockFile); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(settings.BootstrapDir), write(restoringFile, nil)); err != nil {
		return err
	}
	say("restoring the backup as witness %s", s.Name)
	err := call(ctx, "/bin/witnessd", "setup", "restore", "--name="+s.Name, "--address="+address.String(), "--site="+s.Site)
	if unix.Sync(); err == nil {
		err = copyNode(settings.BootstrapDir, configDir)
	}
	if unix.Sync(); err != nil {
		return errors.Join(lastWords(err), undoRestore())
	}
	return nil
}

// lastWords returns why witnessd has ended, as it said it.
func lastWords(err error) error {
	if e := (*exit)(nil); errors.As(err, &e) {
		if _, why, ok := strings.Cut(e.said, "witnessd: "); ok {
			return errors.New(why)
		}
	}
	return err
}

// undoRestore removes what a restore has written that did not come to its end.
func undoRestore() error {
	if !there(restoringFile) || there(nodeFile) {
		return nil
	}
	if err := errors.Join(os.RemoveAll(logDir), os.Mkdir(logDir, 0o700), os.Chown(logDir, uid, gid), forgetAttempt(configDir)); err != nil {
		return fmt.Errorf("cannot remove the data of an incomplete restore: %w", err)
	}
	unix.Sync()
	return os.Remove(restoringFile)
}

// endRestore takes the key of a backup from the partition of a witness, however it became one: anybody
// could read it there, and after a factory reset it would begin a second cluster.
func endRestore() {
	keys := endingIn(restoreDir, filepath.Ext(settings.BackupKeyFile))
	gone := keys
	if there(restoringFile) && there(restoreDir) {
		gone = append(gone, restoreDir)
	} else if len(keys) > 0 {
		say("the backup is not restored because this machine is already a witness. " +
			"Deleting the backup key from the `restore` directory")
	}
	if len(gone) > 0 {
		if err := errors.Join(writable(bootDir, func() error { return shred(keys) }), removeBoot(gone)); err != nil {
			report("restore", hw.HardwareProblem{Severe: true, Text: "a backup key may still be on the partition QUORATE: " + err.Error(), NextStep: "delete the `restore` directory from that partition, because anyone with the key can decrypt your backups"})
			return
		}
	}
	_ = os.Remove(restoringFile) // as a rule there is none
}

// shred overwrites files where they lie: FAT only forgets the name of one that is removed.
func shred(names []string) error {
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

// guessed says that the clock was set to a time that has surely come, and may be months behind.
var guessed atomic.Bool

// trustClock returns nil if a new life of the cluster can begin with the time of this machine: all epochs go
// on from it. A time server counts first, then the later of battery clock and what the owner has given.
func trustClock(ctx context.Context, given, where string) error {
	const look = 100 * time.Millisecond
	wait := askTime + time.Second
	if given = strings.TrimSpace(given); given == "" && guessed.Load() {
		wait += blockedTime // a refusal costs a visit
	}
	for range wait / look {
		if state, err := unix.Adjtimex(&unix.Timex{}); err == nil && state != unix.TIME_ERROR {
			return nil
		}
		if !retry.Sleep(ctx, look) {
			return context.Cause(ctx)
		}
	}
	if given == "" {
		if guessed.Load() {
			return fmt.Errorf("this machine does not know the time. A restore or recovery requires the correct time. "+
				"Set a time server with `ntp`, or provide the current time in %s", where)
		}
		return nil
	}
	now, err := time.Parse(time.RFC3339, given)
	if err != nil {
		return fmt.Errorf("%s must contain a time such as 2026-12-24T18:00:00Z", where)
	}
	if guessed.Load() && now.Before(earliest()) {
		return fmt.Errorf("%s contains %s, which is before the build date of this Quorate version. Provide the current time", where, given)
	}
	if time.Until(now) <= 0 {
		return nil
	}
	say("no time server responds. Setting the clock to the provided time %s", now.UTC().Format(time.DateTime))
	return setClock(now)
}
