package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/epoch"
)

// origin identifies the agent's machine and boot to the witnesses, so that they can distinguish a
// copy of its state directory from the original.
type origin struct{ machine, boot string }

// machineFiles identify a machine. A copied disk has the same machine-id, but a hypervisor gives a
// copied VM a new UUID. A file that cannot be read counts as empty.
var machineFiles = []string{"/etc/machine-id", "/sys/class/dmi/id/product_uuid"}

// readOrigin returns the origin of an agent that keeps its sessions in dir.
//
// The directory's inode number survives a reboot, but not a copy of the files. Its device number
// may change at a reboot, so it is part of the boot only. It tells a file system snapshot from the
// original when both are used on one kernel, as by two containers.
func readOrigin(dir string) (origin, error) {
	bootID, _, err := epoch.BootClock()
	if err != nil {
		return origin{}, err
	}
	var stat syscall.Stat_t
	_ = syscall.Stat(dir, &stat) // Without a directory, there is no session that could be copied.
	machine := []string{fmt.Sprint(stat.Ino)}
	for _, path := range machineFiles {
		content, _ := os.ReadFile(path)
		machine = append(machine, string(content))
	}
	return origin{machine: hashIdentity(machine...), boot: hashIdentity(bootID, fmt.Sprint(stat.Dev))}, nil
}

// hashIdentity returns a hash of parts in hexadecimal. The parts are hashed because the machine-id
// must not be sent over the network.
func hashIdentity(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "witness-agent %q", parts))
	return hex.EncodeToString(sum[:16])
}

// addTo returns a call with the origin, and with the machine's current uptime and addresses.
func (o origin) addTo(call api.ReleaseRequest) api.ReleaseRequest {
	call.MachineID = o.machine
	call.BootID = o.boot
	call.Uptime = api.Duration(selffence.Now().Truncate(time.Millisecond))
	call.Addresses = localAddresses()
	return call
}

// localAddresses returns the global unicast addresses of this machine, up to the limit of the API.
// It includes interfaces without a carrier. The session may be bound to the address of such an
// interface, and must survive while the witnesses are reachable through another one.
func localAddresses() (out []string) {
	addrs, _ := net.InterfaceAddrs() // Without them, the witnesses use the source address alone.
	for _, addr := range addrs {
		network, ok := addr.(*net.IPNet)
		if ok && network.IP.IsGlobalUnicast() && len(out) < api.MaxAddresses {
			out = append(out, network.IP.String())
		}
	}
	return out
}
