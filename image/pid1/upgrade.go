//go:build linux

package pid1

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/update"
)

const (
	updateFile = logDir + "/update" // where it is
	updateKey  = "/etc/update.pub"  // 32 bytes: whose updates this machine takes
	tries      = "+3"               // how often the boot loader tries a new version
	answerTime = 2 * time.Second    // for the answer to reach whoever asked
	versionDir = "/EFI/Linux"       // on the boot partition
)

// install puts an update beside the version that runs, and tells what became of it.
func (g *guard) install(by string) (string, error) {
	n := update.Event{By: by, Before: update.NormalizeVersion(version)}
	err := g.put(&n)
	n.Step = update.StepInstalled
	if err != nil {
		n.Step, n.Reason = update.StepRefused, err.Error()
		say("the update was not installed: %v", err)
	} else {
		say("version %s is installed. The machine will reboot into it", n.Version)
	}
	if terr := tell(n); terr != nil {
		say("cannot record the update to version %s for the event log: %v", n.Version, terr)
	}
	return n.Version, err
}

// put checks the update and writes it to the boot partition.
func (g *guard) put(n *update.Event) error {
	if g.onTrial() {
		return errors.New("the last upgrade may still be rolled back. " +
			"It becomes permanent when the witness is healthy. Try again then")
	}
	key, err := os.ReadFile(updateKey)
	if err != nil {
		return errors.New("this appliance cannot be updated over the network because its image was built without a signing key")
	}
	f, err := os.Open(updateFile)
	if err != nil {
		return err
	}
	defer os.Remove(updateFile)
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	efi, err := update.Open(f, info.Size(), key)
	if err != nil {
		return err
	}
	r, err := update.ReadRelease(efi)
	if err != nil {
		return err
	}
	n.Version, n.Key = r.Version, update.KeyID(key)
	if r.Arch != runtime.GOARCH || r.Variant != g.loader.variant() {
		return fmt.Errorf("the update is for %s, but this machine is %s", kind(r.Arch, r.Variant), kind(runtime.GOARCH, g.loader.variant()))
	}
	if !update.IsNewer(r.Version, n.Before) {
		return fmt.Errorf("the update (version %s) is not newer than version %s, which this machine already runs. "+
			"Downgrades are not allowed because older versions may have known vulnerabilities", r.Version, n.Before)
	}
	if firmware := hw.Root("/"); firmware.SecureBoot() == hw.SecureBootOn {
		if err := update.CheckBootable(efi, firmware.SecureBootDB()); err != nil {
			return err
		}
	}
	// Whoever starts next has to know whose version it is, or was to be.
	if err := (past{Runs: n.Before, Trial: n}).keep(); err != nil {
		return err
	}
	if err := g.loader.stage(n.Before, r.Version, offered{efi, r}); err != nil {
		return errors.Join(err, past{Runs: n.Before}.keep())
	}
	return nil
}

// kind names the machines that start the same versions.
func kind(arch, variant string) string { return arch + " with " + cmp.Or(variant, "UEFI") }

// stage writes a version beside the one that runs, and removes all others. It gets
// its name when it is whole and on the disk: the boot loader never sees a part of it.
func stage(dir, running, version string, efi source) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	runs := func(f os.DirEntry) bool { return isFileOfVersion(f.Name(), running) }
	if !slices.ContainsFunc(files, runs) {
		return fmt.Errorf("cannot upgrade, because a rollback would be impossible. The boot partition has no file quorate-%s.efi. "+
			"Find the .efi file of the running version, and give it that name", running)
	}
	for _, f := range files {
		if !runs(f) {
			if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
				return err
			}
		}
	}
	name := filepath.Join(dir, "quorate-"+version+tries+".efi")
	part := filepath.Join(dir, unfinished)
	if err := writeChecked(part, efi); err != nil {
		return errors.Join(fmt.Errorf("cannot write the new version to the disk: %w", err), os.Remove(part))
	}
	return rename(part, name)
}

// rename gives a file on a FAT partition another name. Linux makes the new entry of the folder
// with a size of 0, and puts the right one there when it writes the file's inode. So everything
// else is written before, and the inode right after: both reach the disk in one write. With a
// plain sync(2) the folder could be written first, and a power cut left a version of 0 bytes.
func rename(from, to string) error {
	unix.Sync()
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return flush(os.Open(to))
}

// source is what is written, and knows its copy.
type source interface {
	io.Reader
	check(copied *io.SectionReader) error
}

// offered is an update in a file to which the witness can write while it is read. So
// what was found out of it has to be true of the copy.
type offered struct {
	*update.Update
	release update.Release
}

func (o offered) check(copied *io.SectionReader) error {
	if err := o.VerifyCopy(copied); err != nil {
		return err
	}
	if r, err := update.ReadRelease(copied); err != nil || r != o.release {
		return errors.Join(fmt.Errorf("the update that was written to the disk reads back as version %s instead of %s", r.Version, o.release.Version), err)
	}
	return nil
}

// writeChecked writes a file and checks it as it is on the disk, not in memory.
func writeChecked(name string, from source) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = copyGently(f, 0, from)
	err = errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	if err != nil {
		return err
	}
	back, err := os.Open(name)
	if err != nil {
		return err
	}
	defer back.Close()
	info, err := back.Stat()
	if err != nil {
		return err
	}
	if err := from.check(io.NewSectionReader(back, 0, info.Size())); err != nil {
		return fmt.Errorf("verification of %s failed after writing: %w", path.Base(name), err)
	}
	return nil
}
