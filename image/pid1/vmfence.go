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

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/image/vmfence"
	"github.com/quorate/quorate/internal/atomicfile"
)

const (
	// programDir is a file system in RAM that allows programs to run. Only root can write to it.
	programDir = "/run/programs"
	// unpackedVMFence exists once witness-vmfence is unpacked and verified. It stays until the next
	// boot, so that fencing does not depend on the disk.
	unpackedVMFence = programDir + "/witness-vmfence"
	// systemDir is where the system partition of a Raspberry Pi is mounted while it is read.
	systemDir = "/run/system"
)

// launchVMFence replaces this process with witness-vmfence, and first asks init to unpack that
// program if necessary. It runs as a child of the witness, and returns only if it fails.
func launchVMFence() error {
	if _, err := os.Stat(unpackedVMFence); err != nil {
		_, err := settings.SendRequest(context.Background(), settings.WitnessSocket, settings.RequestUnpackVMFence, "")
		if err != nil {
			return err
		}
	}
	// The program must die with the witness. That setting belongs to the thread that calls exec.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
		return err
	}
	return unix.Exec(unpackedVMFence, os.Args, os.Environ())
}

// unpackVMFence creates unpackedVMFence from the running version on the disk, unless it exists.
func unpackVMFence(loader bootLoader) error {
	if _, err := os.Stat(unpackedVMFence); err == nil {
		return nil
	}
	checksum, err := os.ReadFile(vmfence.ChecksumPath)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(programDir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", programDir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return err
	}
	err = loader.readVMFence(func(compressed io.Reader) error {
		return installProgram(unpackedVMFence, compressed, checksum)
	})
	if err != nil {
		_ = unix.Unmount(programDir, unix.MNT_DETACH) // The next request mounts it again.
		return fmt.Errorf("this appliance cannot fence VMs, because witness-vmfence cannot be read from its disk. "+
			"Upgrade the appliance or replace it. Cause: %w", err)
	}
	logf("witness-vmfence is unpacked, so this appliance can fence VMs")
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
		return vmfence.Unpack(f, compressed, checksum)
	})
}

// readVMFence reads the program from the EFI file of the running version.
func (uefiLoader) readVMFence(read func(io.Reader) error) error {
	bootWriteMu.Lock() // The file is renamed when the version is confirmed.
	defer bootWriteMu.Unlock()
	return readVMFenceSection(filepath.Join(bootDir, versionDir), update.NormalizeVersion(version), read)
}

// readVMFenceSection calls read with the compressed program in the EFI file of a version in dir.
func readVMFenceSection(dir, version string, read func(io.Reader) error) error {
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
		compressed, err := vmfence.OpenSection(efi)
		if err == nil {
			err = read(compressed)
		}
		return errors.Join(err, efi.Close())
	}
	return fmt.Errorf("the file quorate-%s.efi is missing from EFI/Linux on the boot partition", version)
}

// readVMFence reads the program from the system partition of the running version.
func (t *trybootLoader) readVMFence(read func(io.Reader) error) error {
	part := t.findVersion(t.running)
	if part == 0 {
		return errors.New("no partition of the SD card holds the running version")
	}
	if err := os.MkdirAll(systemDir, 0o700); err != nil {
		return err
	}
	device := t.disk + strconv.Itoa(part)
	if err := unix.Mount(device, systemDir, "vfat", secureMountFlags|unix.MS_RDONLY, "umask=077"); err != nil {
		return err
	}
	defer func() { logIfError("cannot unmount the system partition", unix.Unmount(systemDir, unix.MNT_DETACH)) }()
	compressed, err := os.Open(systemDir + vmfence.PiPath)
	if err != nil {
		return err
	}
	defer compressed.Close()
	return read(compressed)
}
