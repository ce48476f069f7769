//go:build linux

// Command faultinjector injects faults into an appliance from the inside, for tests. It runs as the
// init process of its image. It forks a child that waits for commands on the second serial port,
// and then executes the real init.
package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	cgroupDir = "/run/groups"

	// blockMarker is the file whose existence blocks the patched witness of watchdog_test.go.
	blockMarker = "/run/blocked"

	// hangMarker exists in images whose init must hang before it is ready. See update_test.go.
	hangMarker = "/etc/hangs"
)

// commandPorts maps an architecture to the device of the second serial port. On arm64 that device
// is ttyS0, because the first port has a different kind of name.
var commandPorts = map[string]string{"amd64": "/dev/ttyS1", "arm64": "/dev/ttyS0"}

func main() {
	if os.Getpid() == 1 {
		console := &syscall.ProcAttr{Files: []uintptr{0, 1, 2}}
		if _, err := syscall.ForkExec(os.Args[0], os.Args[:1], console); err != nil {
			panic(err)
		}
		realInit := "/init"
		if os.Args[0] == realInit { // The injector has taken the place of the real init.
			realInit = "/bin/witness-init"
		}
		panic(syscall.Exec(realInit, []string{realInit}, os.Environ()))
	}
	if _, err := os.Stat(hangMarker); err == nil {
		reportResult("hang", freezeInit())
		select {}
	}
	commands := openCommandPort()
	for in := bufio.NewScanner(commands); in.Scan(); {
		err := errors.New("no such order")
		switch in.Text() {
		case "stop":
			err = stopWitness()
		case "freeze":
			err = setAllFrozen("1")
		case "thaw":
			err = setAllFrozen("0")
		case "poweroff":
			err = triggerPowerOff()
		case "block":
			err = os.WriteFile(blockMarker, nil, 0o644)
		case "witness-vmfence", "witness-bgp":
			err = reportProgramUsage(in.Text())
		}
		reportResult(in.Text(), err)
	}
}

// triggerPowerOff makes the kernel run the program that it runs when Hyper-V requests a shutdown.
// It registers that program as the kernel's module loader, and then mounts an unknown file system
// type, so that the kernel tries to load a module.
func triggerPowerOff() error {
	program, err := os.ReadFile("/proc/sys/kernel/poweroff_cmd")
	if err = errors.Join(err, os.WriteFile("/proc/sys/kernel/modprobe", program, 0)); err == nil {
		_ = syscall.Mount("", "/tmp", "unknown", 0, "")
	}
	return err
}

// openCommandPort opens the second serial port. It retries until init has mounted the kernel's file
// systems.
func openCommandPort() *os.File {
	for {
		if f, err := os.OpenFile(commandPorts[runtime.GOARCH], os.O_RDWR|syscall.O_NOCTTY, 0); err == nil {
			return f
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// reportResult prints the result of a command on the console, through the kernel log.
func reportResult(command string, err error) {
	log, openErr := os.OpenFile("/dev/kmsg", os.O_WRONLY, 0)
	if openErr != nil {
		panic(openErr)
	}
	defer log.Close()
	fmt.Fprintf(log, "<4>faultinjector: %s: %v\n", command, err)
}

// forEachUserProcess calls visit for every process except kernel threads and the caller, and joins
// the errors.
func forEachUserProcess(visit func(pid int, name string) error) error {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		name, readErr := os.ReadFile(filepath.Join(dir, "comm"))
		program, _ := os.Readlink(filepath.Join(dir, "exe"))
		if readErr == nil && program != "" && pid != os.Getpid() {
			err = errors.Join(err, visit(pid, string(bytes.TrimSpace(name))))
		}
	}
	return err
}

// stopWitness suspends witnessd with SIGSTOP.
func stopWitness() error {
	return forEachUserProcess(func(pid int, name string) error {
		if name != "witnessd" {
			return nil
		}
		return syscall.Kill(pid, syscall.SIGSTOP)
	})
}

// setAllFrozen moves all other user processes, including init, into one cgroup. It freezes that
// cgroup if value is "1", so that only the kernel and the injector still run, and thaws it if value
// is "0".
func setAllFrozen(value string) error {
	all := filepath.Join(cgroupDir, "all")
	if _, err := os.Stat(all); err != nil {
		if err := os.MkdirAll(cgroupDir, 0o700); err != nil {
			return err
		}
		if err := syscall.Mount("cgroup2", cgroupDir, "cgroup2", 0, ""); err != nil {
			return err
		}
		if err := os.Mkdir(all, 0o700); err != nil {
			return err
		}
	}
	// Report the command in advance, because the usual report would come too late.
	reportResult("freeze="+value, nil)
	err := forEachUserProcess(func(pid int, _ string) error {
		return os.WriteFile(filepath.Join(all, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o600)
	})
	return errors.Join(err, os.WriteFile(filepath.Join(all, "cgroup.freeze"), []byte(value), 0o600))
}

// freezeInit freezes the init process as soon as init has armed the watchdog, which is one of its
// first steps.
func freezeInit() error {
	const all = "/frozen/all"
	// Create the directory now, because / is read-only later.
	if err := os.Mkdir("/frozen", 0o700); err != nil {
		return err
	}
	for armed := false; !armed; time.Sleep(time.Millisecond) {
		files, _ := filepath.Glob("/proc/1/fd/*")
		for _, file := range files {
			target, _ := os.Readlink(file)
			armed = armed || strings.HasPrefix(target, "/dev/watchdog")
		}
	}
	return errors.Join(
		syscall.Mount("cgroup2", "/frozen", "cgroup2", 0, ""), os.Mkdir(all, 0o700),
		os.WriteFile(all+"/cgroup.procs", []byte("1"), 0o600), os.WriteFile(all+"/cgroup.freeze", []byte("1"), 0o600),
	)
}
