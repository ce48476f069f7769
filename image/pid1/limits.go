//go:build linux

package pid1

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

const (
	// minTrackedConnections takes about 5 MiB if all entries are in use.
	minTrackedConnections = 16384
	// minMemoryLimitMiB keeps the garbage collector from running continuously.
	minMemoryLimitMiB = 40
)

// configureConnectionTracking enlarges the firewall's connection table and shortens its timeouts.
// The module nf_conntrack must be loaded.
//
// The kernel sizes that table by the amount of RAM, and remembers a closed or unanswered connection
// for two minutes (nf_conntrack-sysctl.rst). With 256 MiB and Linux 6.1, probing 200 hosts filled the
// table, and the kernel then dropped the packets of new connections.
func configureConnectionTracking() {
	const prefix = "net/netfilter/nf_conntrack_"
	raw, _ := os.ReadFile("/proc/sys/" + prefix + "max") // An unreadable size counts as zero.
	size, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
	setSysctl(prefix+"max", strconv.Itoa(max(size, minTrackedConnections)))
	setSysctl(prefix+"tcp_timeout_time_wait", "10")
	setSysctl(prefix+"tcp_timeout_syn_sent", "15")
}

// memoryLimitMiB returns the GOMEMLIMIT for witnessd, given the content of /proc/meminfo before it
// starts. The limit follows the available memory, because the root file system is in RAM too. The
// rest is for sockets, the page cache and other programs.
func memoryLimitMiB(meminfo string) int {
	var availableKiB int
	_, value, _ := strings.Cut(meminfo, "MemAvailable:")
	_, _ = fmt.Sscan(value, &availableKiB) // Without a value, the minimum applies.
	return max(minMemoryLimitMiB, availableKiB/1024*2/3)
}
