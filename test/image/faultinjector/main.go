//go:build linux

// Command faultinjector breaks an appliance from inside, for tests. It is the first process
// of its image: it leaves a child behind, which waits for orders at the second serial
// port, and goes on as the real first process.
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
	real   = "/bin/witness-init"
	groups = "/run/groups"

	// blocked is what the witness of the test looks for, see watchdog_test.go.
	blocked = "/run/blocked"

	// hangs is in versions whose first process hangs before it is ready, see update_test.go.
	hangs = "/etc/hangs"
)

// ports is the second serial port of a machine. On arm64 the first one has another name.
var ports = map[string]string{"amd64": "/dev/ttyS1", "arm64": "/dev/ttyS0"}

func main() {
	if os.Getpid() == 1 {
		console := &syscall.ProcAttr{Files: []uintptr{0, 1, 2}}
		if _, err := syscall.ForkExec(os.Args[0], os.Args[:1], console); err != nil {
			panic(err)
		}
		panic(syscall.Exec(real, []string{real}, os.Environ()))
	}
	if _, err := os.Stat(hangs); err == nil {
		say("hang", hang())
		select {}
	}
	orders := open()
	for in := bufio.NewScanner(orders); in.Scan(); {
		err := errors.New("no such order")
		switch in.Text() {
		case "stop":
			err = stop()
		case "freeze":
			err = freeze("1")
		case "thaw":
			err = freeze("0")
		case "poweroff":
			err = poweroff()
		case "block":
			err = os.WriteFile(blocked, nil, 0o644)
		}
		say(in.Text(), err)
	}
}

// poweroff has the kernel run the program that it runs when Hyper-V wants the machine off: it
// takes that for the one which loads drivers, and misses a driver.
func poweroff() error {
	program, err := os.ReadFile("/proc/sys/kernel/poweroff_cmd")
	if err = errors.Join(err, os.WriteFile("/proc/sys/kernel/modprobe", program, 0)); err == nil {
		_ = syscall.Mount("", "/tmp", "unknown", 0, "")
	}
	return err
}

// open waits until the kernel's file systems are there, which takes a moment.
func open() *os.File {
	for {
		if f, err := os.OpenFile(ports[runtime.GOARCH], os.O_RDWR|syscall.O_NOCTTY, 0); err == nil {
			return f
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// say answers at the console.
func say(order string, err error) {
	log, oerr := os.OpenFile("/dev/kmsg", os.O_WRONLY, 0)
	if oerr != nil {
		panic(oerr)
	}
	defer log.Close()
	fmt.Fprintf(log, "<4>faultinjector: %s: %v\n", order, err)
}

// processes calls f with all but the kernel's and this one.
func processes(f func(pid int, name string) error) error {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		name, rerr := os.ReadFile(filepath.Join(dir, "comm"))
		program, _ := os.Readlink(filepath.Join(dir, "exe"))
		if rerr == nil && program != "" && pid != os.Getpid() {
			err = errors.Join(err, f(pid, string(bytes.TrimSpace(name))))
		}
	}
	return err
}

// stop stops the witness as a debugger would.
func stop() error {
	return processes(func(pid int, name string) error {
		if name != "witnessd" {
			return nil
		}
		return syscall.Kill(pid, syscall.SIGSTOP)
	})
}

// freeze lets no process run any more, the first one included: all that is left is the
// kernel.
func freeze(value string) error {
	all := filepath.Join(groups, "all")
	if _, err := os.Stat(all); err != nil {
		if err := os.MkdirAll(groups, 0o700); err != nil {
			return err
		}
		if err := syscall.Mount("cgroup2", groups, "cgroup2", 0, ""); err != nil {
			return err
		}
		if err := os.Mkdir(all, 0o700); err != nil {
			return err
		}
	}
	// The answer would come too late.
	say("freeze="+value, nil)
	err := processes(func(pid int, _ string) error {
		return os.WriteFile(filepath.Join(all, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o600)
	})
	return errors.Join(err, os.WriteFile(filepath.Join(all, "cgroup.freeze"), []byte(value), 0o600))
}

// hang freezes the first process as soon as it has armed the watchdog, which is among the first things
// that it does.
func hang() error {
	const all = "/frozen/all"
	if err := os.Mkdir("/frozen", 0o700); err != nil { // now, as / cannot be written to later
		return err
	}
	for armed := false; !armed; time.Sleep(time.Millisecond) {
		files, _ := filepath.Glob("/proc/1/fd/*")
		for _, file := range files {
			to, _ := os.Readlink(file)
			armed = armed || strings.HasPrefix(to, "/dev/watchdog")
		}
	}
	return errors.Join(
		syscall.Mount("cgroup2", "/frozen", "cgroup2", 0, ""), os.Mkdir(all, 0o700),
		os.WriteFile(all+"/cgroup.procs", []byte("1"), 0o600), os.WriteFile(all+"/cgroup.freeze", []byte("1"), 0o600),
	)
}
