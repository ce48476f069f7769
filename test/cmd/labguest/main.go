//go:build linux

// Command labguest is the init process of a test VM that runs the programs of the test machine.
//
// It loads all kernel modules in /modules, mounts the 9p file system "usr" on /usr, and then runs
// the shell script /boot.sh. The files in /modules are those of image.CollectModules.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

func main() {
	if os.Getpid() != 1 {
		log.Fatal("labguest must run as the init process of a VM")
	}
	log.Fatal(boot())
}

// boot replaces this process with the shell. It returns only if it fails.
func boot() error {
	if err := loadModules(); err != nil {
		return err
	}
	// The files do not change during a test, so the guest may cache them.
	if err := unix.Mount("usr", "/usr", "9p", unix.MS_RDONLY, "trans=virtio,cache=loose,msize=262144"); err != nil {
		return fmt.Errorf("mount /usr: %w", err)
	}
	return unix.Exec("/bin/sh", []string{"sh", "-eu", "/boot.sh"}, []string{"PATH=/usr/sbin:/usr/bin"})
}

// loadModules loads each module of the index after its dependencies.
func loadModules() error {
	index, err := os.ReadFile("/modules/index")
	if err != nil {
		return err
	}
	pending := map[string][]string{} // This map has the dependencies of each module that is not loaded yet.
	for line := range strings.Lines(string(index)) {
		if fields := strings.Fields(line); fields[0] == "module" {
			pending[fields[1]] = fields[2:]
		}
	}
	for name := range pending {
		if err := loadModule(name, pending); err != nil {
			return err
		}
	}
	return nil
}

// loadModule loads a module and its dependencies, unless they are loaded, and removes them from
// pending.
func loadModule(name string, pending map[string][]string) error {
	dependencies, isPending := pending[name]
	if !isPending {
		return nil
	}
	delete(pending, name)
	for _, dependency := range dependencies {
		if err := loadModule(dependency, pending); err != nil {
			return err
		}
	}
	data, err := os.ReadFile("/modules/" + name + ".ko")
	if err == nil {
		err = unix.InitModule(data, "")
	}
	if err != nil {
		return fmt.Errorf("load the kernel module %s: %w", name, err)
	}
	return nil
}
