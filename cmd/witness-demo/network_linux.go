package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// blackhole drops all packets to and from some loopback addresses, as a cut cable does: nothing is
// refused or reset. A firewall would need root. Both ends of every connection are in this process,
// so a socket option on each end has the same effect.
type blackhole struct {
	// sockets are duplicates. They keep a port silent after its owner has closed it.
	sockets []int
}

// newBlackhole drops the packets of every socket in this process that uses one of the addresses. It
// returns the blackhole even with an error, so that the caller can remove it. The demo uses the
// blackhole to cut a site off from the network.
func newBlackhole(addresses []netip.Addr) (*blackhole, error) {
	b := &blackhole{}
	// The second pass catches connections that were accepted during the first.
	for range 2 {
		files, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			return b, fmt.Errorf("cannot list the sockets of the demo: %w", err)
		}
		for _, file := range files {
			number, _ := strconv.Atoi(file.Name())
			if slices.Contains(b.sockets, number) {
				continue
			}
			// The check is repeated on the duplicate, because the number may have been reused.
			if !usesAddress(number, addresses) {
				continue
			}
			fd, err := unix.FcntlInt(uintptr(number), unix.F_DUPFD_CLOEXEC, 0)
			if err != nil {
				continue // The socket was closed in the meantime.
			}
			if !usesAddress(fd, addresses) {
				_ = unix.Close(fd)
				continue
			}
			b.sockets = append(b.sockets, fd)
			if err := dropPackets(fd); err != nil {
				return b, fmt.Errorf("cannot simulate the network failure, "+
					"because the kernel refused a packet filter: %w", err)
			}
		}
	}
	return b, nil
}

// dropPackets makes the kernel discard every packet that arrives for a socket.
func dropPackets(fd int) error {
	if kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); kind == unix.SOCK_STREAM {
		// Packets are sent with a TTL of 64, so none passes this minimum.
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, 255)
	}
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
}

// usesAddress reports whether either end of a socket has one of the addresses.
func usesAddress(fd int, addresses []netip.Addr) bool {
	matches := func(sa unix.Sockaddr, _ error) bool {
		inet, ok := sa.(*unix.SockaddrInet4)
		return ok && slices.Contains(addresses, netip.AddrFrom4(inet.Addr))
	}
	return matches(unix.Getsockname(fd)) || matches(unix.Getpeername(fd))
}

// remove lets packets pass again.
func (b *blackhole) remove() error {
	var errs []error
	for _, fd := range b.sockets {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) // Only UDP sockets have a filter.
		errs = append(errs, unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, 0), unix.Close(fd))
	}
	b.sockets = nil
	return errors.Join(errs...)
}
