//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// reportProgramUsage prints how much memory a program uses on the appliance, as processes and
// as files in RAM. It also prints the memory that is still available.
func reportProgramUsage(program string) error {
	var processes, residentKiB int
	processErr := forEachUserProcess(func(pid int, name string) error {
		if name != program {
			return nil
		}
		processes++
		// The pages of the program itself count as a file.
		kib, err := readKiB(fmt.Sprintf("/proc/%d/status", pid), "RssAnon")
		residentKiB += kib
		return err
	})
	fileBytes, fileErr := sumFilesInRAM(program)
	availableKiB, memoryErr := readKiB("/proc/meminfo", "MemAvailable")
	if err := errors.Join(processErr, fileErr, memoryErr); err != nil {
		return err
	}
	reportResult(fmt.Sprintf("usage: %d processes with %d KiB, files with %d KiB, %d KiB available",
		processes, residentKiB, fileBytes>>10, availableKiB), nil)
	return nil
}

// sumFilesInRAM returns the total size of the files in RAM whose path contains the text.
func sumFilesInRAM(text string) (size int64, err error) {
	notInRAM := []string{"/proc", "/sys", "/boot", "/data"}
	err = filepath.WalkDir("/", func(path string, entry fs.DirEntry, err error) error {
		if slices.Contains(notInRAM, path) {
			return filepath.SkipDir
		}
		if err != nil || !entry.Type().IsRegular() || !strings.Contains(path, text) {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			size += info.Size()
		}
		return err
	})
	return size, err
}

// readKiB returns the value of a field in a file such as /proc/meminfo.
func readKiB(file, field string) (kib int, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), field+":")
	_, err = fmt.Sscan(value, &kib)
	return kib, err
}
