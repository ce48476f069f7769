//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/atomicfile"
)

const (
	// programsDir has one file system in RAM for each unpacked program. These file systems allow
	// programs to run, and only root can write to them.
	programsDir = "/run/programs"
	// systemDir is where the system partition of a Raspberry Pi is mounted while it is read.
	systemDir = "/run/system"
)

// unpackedPath returns the file that exists once a program is unpacked and verified. The file stays
// until the next boot, so that a restart of the program does not depend on the disk.
func unpackedPath(program ondemand.Program) string {
	return filepath.Join(programsDir, program.Name, program.Name)
}

// launchProgram replaces this process with the program, and first asks init to unpack the program
// if necessary. It runs as a child of the witness, and returns only if it fails.
func launchProgram(program ondemand.Program) error {
	if _, err := os.Stat(unpackedPath(program)); err != nil {
		ctx := context.Background()
		_, err := settings.SendRequest(ctx, settings.WitnessSocket, settings.RequestUnpack, program.LauncherPath())
		if err != nil {
			return err
		}
	}
	// The program must die with the witness. That setting belongs to the thread that calls exec.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
		return err
	}
	return unix.Exec(unpackedPath(program), os.Args, os.Environ())
}

// unpackProgram unpacks the program with the given launcher path from the running version on the
// disk, unless the program is already unpacked.
func unpackProgram(loader bootLoader, launcherPath string) error {
	program, ok := ondemand.FindByLauncher(launcherPath)
	if !ok {
		return fmt.Errorf("internal error: this appliance does not know the program %.40q. "+
			"Report this as a bug", launcherPath)
	}
	target := unpackedPath(program)
	if _, err := os.Stat(target); err == nil {
		return nil
	}
	checksum, err := os.ReadFile(program.ChecksumPath())
	if err != nil {
		return err
	}
	dir := filepath.Dir(target)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return err
	}
	err = loader.readProgram(program, func(compressed io.Reader) error {
		return installProgram(target, compressed, checksum)
	})
	if err != nil {
		_ = unix.Unmount(dir, unix.MNT_DETACH) // The next request mounts it again.
		return fmt.Errorf("this appliance cannot %s. The program %s cannot be loaded. Upgrade or replace the "+
			"appliance. Cause: %w", program.Purpose, program.Name, err)
	}
	logf("unpacked the program %s, which this appliance needs to %s", program.Name, program.Purpose)
	return nil
}

// installProgram unpacks a program, and creates the executable file only if the checksum matches.
func installProgram(name string, compressed io.Reader, checksum []byte) error {
	dir, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	return atomicfile.WriteIn(dir, filepath.Base(name), nil, 0o755, func(f *os.File) error {
		return ondemand.Unpack(f, compressed, checksum)
	})
}

// readProgram reads the program from the EFI file of the running version.
func (uefiLoader) readProgram(program ondemand.Program, read func(io.Reader) error) error {
	bootWriteMu.Lock() // The file is renamed when the version is confirmed.
	defer bootWriteMu.Unlock()
	return readProgramSection(program, filepath.Join(bootDir, versionDir), update.NormalizeVersion(version), read)
}

// readProgramSection calls read with the compressed program in the EFI file of a version in dir.
func readProgramSection(program ondemand.Program, dir, version string, read func(io.Reader) error) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		if !isFileOfVersion(file.Name(), version) {
			continue
		}
		efi, err := os.Open(filepath.Join(dir, file.Name()))
		if err != nil {
			return err
		}
		compressed, err := program.OpenSection(efi)
		if err == nil {
			err = read(compressed)
		}
		return errors.Join(err, efi.Close())
	}
	return fmt.Errorf("the file quorate-%s.efi is missing from EFI/Linux on the boot partition", version)
}

// readProgram reads the program from the system partition of the running version.
func (t *trybootLoader) readProgram(program ondemand.Program, read func(io.Reader) error) error {
	part := t.findVersion(t.running)
	if part == 0 {
		return errors.New("the system image from which the appliance booted is no longer on the SD card")
	}
	if err := os.MkdirAll(systemDir, 0o700); err != nil {
		return err
	}
	device := t.disk + strconv.Itoa(part)
	if err := unix.Mount(device, systemDir, "vfat", secureMountFlags|unix.MS_RDONLY, "umask=077"); err != nil {
		return err
	}
	defer func() { logIfError("cannot unmount the system partition", unix.Unmount(systemDir, unix.MNT_DETACH)) }()
	compressed, err := os.Open(systemDir + program.PiPath())
	if err != nil {
		return err
	}
	defer compressed.Close()
	return read(compressed)
}
