package hw

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Root is the directory that holds sys, proc and dev. It is "/" on a real machine.
type Root string

// path joins the elements to a path below the root.
func (r Root) path(elem ...string) string {
	return filepath.Join(append([]string{string(r)}, elem...)...)
}

// readText returns the content of a file below the root, without leading and trailing white space
// and NUL bytes. It returns "" if the file cannot be read.
func (r Root) readText(elem ...string) string {
	raw, err := os.ReadFile(r.path(elem...))
	if err != nil {
		return ""
	}
	return strings.Trim(string(raw), " \t\r\n\x00")
}

// readInt parses a file below the root as a decimal, hexadecimal (0x) or octal (0) integer. It
// returns false if the file cannot be read or parsed.
func (r Root) readInt(elem ...string) (int64, bool) {
	n, err := strconv.ParseInt(r.readText(elem...), 0, 64)
	return n, err == nil
}

// listPaths returns the sorted paths that match a glob pattern. The pattern and the results are
// relative to the root.
func (r Root) listPaths(pattern string) []string {
	found, _ := filepath.Glob(r.path(pattern)) // Glob fails only for an invalid pattern.
	for i, f := range found {
		found[i], _ = filepath.Rel(string(r), f)
	}
	return found
}
