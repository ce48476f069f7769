package options

import (
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"syscall"
)

// MaxFileSize is the size of the largest file that a setting may name, in bytes.
const MaxFileSize = 1 << 20

// WithoutFiles returns a copy of settings without those that name a file on the witness. The name
// of every such setting ends in _file. Checking the copy opens no file.
func WithoutFiles(settings map[string]string) map[string]string {
	settings = maps.Clone(settings)
	maps.DeleteFunc(settings, func(name, _ string) bool { return strings.HasSuffix(name, "_file") })
	return settings
}

// ReadFile reads a file that a setting names. It accepts only a regular file of at most
// MaxFileSize bytes, because a pipe or a large file could block a witness or exhaust its memory.
func ReadFile(path string) ([]byte, error) {
	// Check before opening, because opening a device can have an effect, such as arming a watchdog.
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	if info.Size() > MaxFileSize {
		return nil, fmt.Errorf("%s is larger than the limit of %d bytes", path, MaxFileSize)
	}
	// The file may have been replaced by a pipe.
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// Files in /proc report the size 0, and reading some of them blocks.
	return io.ReadAll(io.LimitReader(file, info.Size()))
}
