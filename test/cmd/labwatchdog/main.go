//go:build linux

// Command labwatchdog runs a program on a test host that has an emulated /dev/watchdog0.
//
//	labwatchdog PIPE [PROGRAM [ARGUMENT...]]
//
// The device is a FUSE file that answers the ioctls of the Linux watchdog API, so the program needs
// no test mode. Every command is passed on to PIPE, the device of a lab.Watchdog, whose timer runs
// outside the host. The program gets a private /dev, in which no real watchdog can be reached.
//
// Without a program, the device is created in the present /dev, for a host that runs systemd.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

const devicePath = "/dev/watchdog0"

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: labwatchdog PIPE [PROGRAM [ARGUMENT...]]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "labwatchdog:", err)
		os.Exit(1)
	}
}

// run mounts the emulated watchdog and starts the program in argv, if there is one. It returns when
// the program exits or the device fails.
func run(pipe string, argv []string) error {
	timer, err := os.OpenFile(pipe, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}
	// The new mount namespace belongs to this thread, and the program inherits it.
	runtime.LockOSThread()
	if len(argv) > 0 {
		if err := mountPrivateDev(); err != nil {
			return fmt.Errorf("create a private /dev: %w", err)
		}
	}
	// This fails if there is a real watchdog.
	if err := unix.Mknod(devicePath, unix.S_IFREG|0o600, 0); err != nil {
		return fmt.Errorf("create %s: %w", devicePath, err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", fuse, unix.S_IFREG)
	if err := unix.Mount("watchdog", devicePath, "fuse", 0, options); err != nil {
		return fmt.Errorf("mount %s: %w", devicePath, err)
	}
	// The lab sets this variable to protect the real watchdog, which is out of reach now.
	if err := os.Unsetenv("QUORATE_NEVER_RESET"); err != nil {
		return err
	}
	ended := make(chan error, 2)
	go func() { ended <- (&device{fuse: fuse, timer: timer, seconds: defaultTimeout}).serve() }()
	if len(argv) == 0 {
		return <-ended
	}
	program := exec.Command(argv[0], argv[1:]...)
	program.Stdout = os.Stdout
	program.Stderr = os.Stderr
	if err := program.Start(); err != nil {
		return err
	}
	go func() { ended <- program.Wait() }()
	return <-ended
}

// mountPrivateDev replaces /dev with a directory that has only the harmless devices.
func mountPrivateDev() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if err := unix.Mount("dev", "/dev", "tmpfs", 0, "mode=755"); err != nil {
		return err
	}
	errs := []error{os.Mkdir("/dev/shm", 0o777)}
	for name, minor := range map[string]uint32{"null": 3, "zero": 5, "random": 8, "urandom": 9} {
		errs = append(errs, unix.Mknod("/dev/"+name, unix.S_IFCHR|0o666, int(unix.Mkdev(1, minor))))
	}
	return errors.Join(errs...)
}
