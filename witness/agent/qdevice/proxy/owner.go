package proxy

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// CheckPeerUser returns an error unless the loopback connection nc comes from a process of root, or
// of the user that runs the proxy. A local connection acts on behalf of the node. With TLS, only
// root can read the key that allows this, and the proxy must not extend that ability to other
// users.
func CheckPeerUser(nc net.Conn) error {
	remote, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return err
	}
	local, err := netip.ParseAddrPort(nc.LocalAddr().String())
	if err != nil {
		return err
	}
	// /proc/self selects the network namespace of this process.
	table := "/proc/self/net/tcp"
	if remote.Addr().Is6() && !remote.Addr().Is4In6() {
		table = "/proc/self/net/tcp6"
	}
	f, err := os.Open(table)
	if err != nil {
		return fmt.Errorf("cannot determine which user opened the connection: %w", err)
	}
	defer f.Close()
	// TCP has no SO_PEERCRED. On loopback, however, the peer's socket is in this machine's socket
	// table, with the two addresses swapped.
	uid, err := findSocketOwner(f, remote, local)
	if err != nil {
		return fmt.Errorf("cannot determine which user opened the connection: %w", err)
	}
	if uid != 0 && uid != os.Getuid() {
		return fmt.Errorf("the connection comes from user ID %d, but corosync-qdevice must run as root", uid)
	}
	return nil
}

// findSocketOwner returns the user ID of the socket that has an established connection from local
// to remote. table has the format of /proc/net/tcp, as described in proc(5).
func findSocketOwner(table io.Reader, local, remote netip.AddrPort) (int, error) {
	lines := bufio.NewScanner(table)
	lines.Scan() // Skip the heading.
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		// The fields are sl, local_address, rem_address, st, the queues, the timer, retrnsmt and
		// uid.
		if len(fields) < 8 {
			continue
		}
		// The kernel can list a closed socket with user ID 0, regardless of who opened the socket.
		const established = "01"
		if fields[3] != established {
			continue
		}
		l, err := parseProcAddr(fields[1])
		if err != nil || l != unmapIPv4(local) {
			continue
		}
		if r, err := parseProcAddr(fields[2]); err == nil && r == unmapIPv4(remote) {
			return strconv.Atoi(fields[7])
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("the kernel does not list the connection from %v to %v. The connection may already be closed",
		local, remote)
}

// unmapIPv4 converts an IPv4-mapped IPv6 address to plain IPv4, so that addresses can be compared.
func unmapIPv4(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// parseProcAddr parses a hexadecimal address and port from /proc/net/tcp, such as "0100007F:151B".
// The address consists of 32-bit words in the machine's byte order, which is little endian on all
// platforms that Quorate is built for.
func parseProcAddr(s string) (netip.AddrPort, error) {
	addr, port, ok := strings.Cut(s, ":")
	raw, err := hex.DecodeString(addr)
	hasIPLength := len(raw) == 4 || len(raw) == 16
	if !ok || err != nil || !hasIPLength {
		return netip.AddrPort{}, fmt.Errorf("%q is not a valid socket address", s)
	}
	for word := range slices.Chunk(raw, 4) {
		slices.Reverse(word)
	}
	p, err := strconv.ParseUint(port, 16, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ip, _ := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(ip.Unmap(), uint16(p)), nil
}
