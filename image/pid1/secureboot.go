//go:build linux

package pid1

import "github.com/quorate/quorate/hw"

// sayFirmware tells at the console what else could start on this machine.
func sayFirmware() {
	switch hw.Root("/").SecureBoot() {
	case hw.SecureBootOn:
		say("Secure Boot is on. This machine boots only software signed with an enrolled key")
	case hw.SecureBootSetup:
		say("Secure Boot is off, and the firmware is in setup mode. Anyone who can write to the disk can boot any software")
	case hw.SecureBootOff:
		say("Secure Boot is off. Anyone who can write to the disk can boot any software")
	}
}
