package memberconfig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// maxFileBytes limits the size of a file, which is read for every report.
const maxFileBytes = 4 << 20

// File is a file that must be the same on all members.
type File struct {
	Path string `yaml:"path"`
	// Name identifies the file in reports, so that its path can differ between members.
	Name string `yaml:"name"`
	// IgnoreLines has regular expressions for the lines that may differ.
	IgnoreLines []string `yaml:"ignore_lines"`
}

// readProperties returns the content and the permissions of the file. The content is always hashed.
// A file that does not exist has no items, so it differs from a file that does.
func (f File) readProperties(context.Context) (reading, error) {
	content, info, err := readRegularFile(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return reading{}, nil
	} else if err != nil {
		return reading{}, err
	}
	lines := strings.Split(string(content), "\n")
	for _, pattern := range f.IgnoreLines {
		ignored, err := regexp.Compile(pattern)
		if err != nil {
			return reading{}, err
		}
		lines = slices.DeleteFunc(lines, ignored.MatchString)
	}
	return reading{items: []item{
		{name: "content", value: strings.Join(lines, "\n")},
		{name: "mode", value: fmt.Sprintf("%04o", info.Mode().Perm()), isPublic: true},
	}}, nil
}

// readRegularFile returns the content of a regular file of at most maxFileBytes. It does not open
// other files, because a pipe could block and opening a device could arm a watchdog.
func readRegularFile(path string) ([]byte, fs.FileInfo, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, fmt.Errorf("%s is not a regular file", path)
	}
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err == nil && len(content) > maxFileBytes {
		err = fmt.Errorf("%s is larger than %d MiB", path, maxFileBytes>>20)
	}
	return content, info, err
}
