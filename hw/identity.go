package hw

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"
)

// IdentityFiles are the sources of [Root.Identity] that only root can read by default. The systemd
// unit and the appliance's init process give the witness access to them.
var IdentityFiles = []string{"/sys/class/dmi/id/product_uuid", "/sys/class/dmi/id/board_serial"}

// Identity returns hashes of the identifiers that distinguish this machine from a copy of it, by
// the name of the identifier. It leaves out those that do not exist or cannot be read. If the
// identifiers change, the witness stops voting until the move is confirmed, so that a copied
// witness cannot vote as well.
func (r Root) Identity() map[string][]string {
	identity := map[string][]string{}
	add := func(name, value string) {
		if value == "" || value == "uninitialized" {
			return
		}
		// The machine ID is confidential, according to machine-id(5).
		sum := sha256.Sum256([]byte("quorate machine " + strings.ToLower(value)))
		identity[name] = append(identity[name], fmt.Sprintf("%x", sum[:12]))
		slices.Sort(identity[name])
	}
	add("DMI UUID", r.readText(IdentityFiles[0]))
	add("board serial number", r.readText(IdentityFiles[1]))
	add("device tree serial number", r.readText("sys/firmware/devicetree/base/serial-number"))
	add("machine ID", r.readText("etc/machine-id"))
	// Only interfaces with a device and a permanent address count. The addresses of bridges, bonds
	// and container interfaces can change at every start.
	for _, device := range r.listPaths("sys/class/net/*/device") {
		if dir := path.Dir(device); r.readText(dir, "addr_assign_type") == "0" {
			add("MAC address", r.readText(dir, "address"))
		}
	}
	return identity
}
