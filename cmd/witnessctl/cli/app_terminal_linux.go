package cli

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// enableSingleKeyInput makes each key press on the terminal f readable immediately and without
// echo, until restore is called. Ctrl-C still interrupts the program. The full-screen view of
// `status --watch` needs this mode to react to keys without Enter.
func enableSingleKeyInput(f io.Reader) (restore func(), err error) {
	file, ok := f.(*os.File)
	if !ok {
		return nil, os.ErrInvalid
	}
	fd := int(file.Fd())
	old, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return nil, err
	}
	raw := *old
	raw.Lflag &^= unix.ICANON | unix.ECHO
	raw.Cc[unix.VMIN] = 1
	raw.Cc[unix.VTIME] = 0
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &raw); err != nil {
		return nil, err
	}
	return func() { _ = unix.IoctlSetTermios(fd, unix.TCSETS, old) }, nil
}
