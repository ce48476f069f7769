package soak

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/prometheus/procfs"
)

// These are TCP states as /proc/net/tcp shows them. Source: include/net/tcp_states.h in Linux.
const (
	tcpCloseWait = 8
	tcpListen    = 10
)

// countDescriptors returns the number of file descriptors of a process for each kind, such as
// "file", "listener", "incoming:2379" and "outgoing:7400". The number is the port of the server.
// The suffix ":closed" marks a connection that only the other side has closed.
func countDescriptors(process procfs.Proc) (map[string]int, error) {
	targets, targetsErr := process.FileDescriptorTargets()
	sockets, socketsErr := listTCPSockets(process)
	if err := errors.Join(targetsErr, socketsErr); err != nil {
		return nil, err
	}
	kindOfTarget, counts := classifyTCPSockets(sockets), map[string]int{}
	for _, target := range targets {
		switch {
		case kindOfTarget[target] != "":
			counts[kindOfTarget[target]]++
		case strings.HasPrefix(target, "socket:"): // Linux does not list a TCP socket that has been reset.
			counts["other-socket"]++
		case strings.HasPrefix(target, "/"):
			counts["file"]++
		default:
			counts["other"]++
		}
	}
	return counts, nil
}

// listTCPSockets returns the TCP sockets in the network namespace of a process.
//
//nolint:staticcheck // The recommended netlink interface only lists the sockets of the caller's namespace.
func listTCPSockets(process procfs.Proc) (procfs.NetTCP, error) {
	dir, err := procfs.NewFS(fmt.Sprint("/proc/", process.PID))
	if err != nil {
		return nil, err
	}
	ipv4, ipv4Err := dir.NetTCP()
	ipv6, ipv6Err := dir.NetTCP6()
	if errors.Is(ipv6Err, fs.ErrNotExist) { // The kernel has no IPv6.
		ipv6Err = nil
	}
	return append(ipv4, ipv6...), errors.Join(ipv4Err, ipv6Err)
}

// classifyTCPSockets returns the kind of each socket. The keys are link targets in /proc/PID/fd.
func classifyTCPSockets(sockets procfs.NetTCP) map[string]string {
	isServerPort, kinds := map[uint64]bool{}, map[string]string{}
	for _, s := range sockets {
		if s.St == tcpListen {
			isServerPort[s.LocalPort] = true
		}
	}
	for _, s := range sockets {
		kind := fmt.Sprint("outgoing:", s.RemPort)
		switch {
		case s.St == tcpListen:
			kind = "listener"
		case isServerPort[s.LocalPort]:
			kind = fmt.Sprint("incoming:", s.LocalPort)
		}
		if s.St == tcpCloseWait {
			kind += ":closed"
		}
		kinds[fmt.Sprintf("socket:[%d]", s.Inode)] = kind
	}
	return kinds
}
