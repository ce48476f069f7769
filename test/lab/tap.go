package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// AddTap adds a port for a virtual machine to the lab's bridge, and returns the file to pass to
// QEMU's `-netdev tap,fd=`. The port disappears when the last copy of the file is closed, like the
// link of a machine that loses power. The name has the same restrictions as in [Lab.NewHost].
func (l *Lab) AddTap(ctx context.Context, name string) (*os.File, error) {
	return l.addTap(ctx, name, bridgeName, 0)
}

// addTap adds a TAP device to a bridge. The flags are added to those of open(2).
func (l *Lab) addTap(ctx context.Context, name, bridge string, flags int) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("make the tap %s: %w", name, err)
	}
	// The descriptor can be polled only after it has been attached to a device.
	f := os.NewFile(uintptr(fd), name)
	sw := l.switchNamespace()
	err = runCommands(
		ctx,
		[]string{"ip", "link", "set", "dev", name, "netns", filepath.Join("/run/netns", sw)},
		[]string{"ip", "-n", sw, "link", "set", "dev", name, "master", bridge},
		[]string{"ip", "-n", sw, "link", "set", "dev", name, "up"},
	)
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}
