//go:build linux

package pid1

import "github.com/quorate/quorate/hw"

// logSecureBootState logs whether Secure Boot restricts the software that this machine can boot.
func logSecureBootState() {
	switch hw.Root("/").SecureBoot() {
	case hw.SecureBootOn:
		logf("Secure Boot is on. This machine boots only software signed with an enrolled key")
	case hw.SecureBootSetup:
		logf("Secure Boot is off, and the firmware is in setup mode (no platform key is enrolled). Anyone who can " +
			"write to the disk can boot any software")
	case hw.SecureBootOff:
		logf("Secure Boot is off. Anyone who can write to the disk can boot any software")
	}
}
