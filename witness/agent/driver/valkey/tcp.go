package valkey

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// findTCPListener returns the process that listens on the port of an address, or 0 if none does.
// It asks the kernel, so it also finds a server that hangs. The driver identifies the server's
// process this way if no Unix socket is configured.
func findTCPListener(address string) (int, error) {
	const stateListen = "0A"
	local, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return 0, err
	}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A kernel without IPv6 has no second table.
			return 0, err
		}
		for line := range strings.Lines(string(table)) {
			fields := strings.Fields(line)
			if len(fields) > 9 && fields[3] == stateListen && isBoundTo(fields[1], local) {
				return findSocketOwner(fields[9], address)
			}
		}
	}
	return 0, nil
}

// isBoundTo reports whether an entry of /proc/net/tcp accepts connections to an address. The entry
// has the IP address as 32-bit words in the host's byte order.
func isBoundTo(entry string, address *net.TCPAddr) bool {
	words, port, _ := strings.Cut(entry, ":")
	var ip net.IP
	for ; len(words) >= 8; words = words[8:] {
		word, _ := strconv.ParseUint(words[:8], 16, 32) // The kernel wrote this number.
		ip = binary.NativeEndian.AppendUint32(ip, uint32(word))
	}
	return port == fmt.Sprintf("%04X", address.Port) && (ip.IsUnspecified() || ip.Equal(address.IP))
}

// findSocketOwner searches /proc for the process that has the socket with the given inode open.
// address is used only in the error.
func findSocketOwner(inode, address string) (int, error) {
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // The pattern is valid.
	for _, file := range files {
		if target, _ := os.Readlink(file); target == "socket:["+inode+"]" {
			return strconv.Atoi(strings.Split(file, "/")[2])
		}
	}
	return 0, fmt.Errorf("the agent cannot identify the process that listens at %s. "+
		"Run the agent as root and outside of containers", address)
}
