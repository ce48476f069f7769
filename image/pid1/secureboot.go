//go:build linux

package pid1

import "github.com/quorate/quorate/hw"

// sayFirmware tells at the console what else could start on this machine.
func sayFirmware() {
	switch hw.Root("/").SecureBoot() {
	case hw.SecureBootOn:
		say("Secure Boot is on: this machine starts only what the owner of its keys has signed")
	case hw.SecureBootSetup:
		say("Secure Boot is off, and the firmware waits for keys: whoever can write to the disk can start anything")
	case hw.SecureBootOff:
		say("Secure Boot is off: whoever can write to the disk can start anything")
	}
}
