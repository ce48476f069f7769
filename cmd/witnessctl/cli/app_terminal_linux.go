package cli

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// singleKeys lets each key press be read at once, without echo, until restore
// is called. Interrupts still work.
func singleKeys(f io.Reader) (restore func(), err error) {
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
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &raw); err != nil {
		return nil, err
	}
	return func() { _ = unix.IoctlSetTermios(fd, unix.TCSETS, old) }, nil
}
