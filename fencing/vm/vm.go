package vm

import "github.com/quorate/quorate/fencing"

// Config holds the validated settings of one device.
type Config interface {
	// DeviceName identifies the device in the fencing evidence. It contains no secret.
	DeviceName() string
	// Addresses returns the URL or the host of each server to which the driver connects.
	Addresses() []string
	// Timing returns the times in which the platform differs from a BMC. The other fields are zero.
	Timing() fencing.Timing
}

// Purpose determines which settings a [Parser] requires.
type Purpose string

// These are the values of [Purpose].
const (
	ForFencing Purpose = "fencing" // The settings must identify one VM.
	ForSearch  Purpose = "search"  // The settings need only the platform's address and credentials.
)

// Parser validates the settings of a device and applies the defaults. Its only I/O is reading the
// files that the settings name. The error lists all invalid settings at once.
type Parser func(settings map[string]string, purpose Purpose) (Config, error)

// Parsers holds the parser of each driver, by the name of the driver.
var Parsers = map[string]Parser{
	"libvirt": ParseLibvirt,
	"ec2":     ParseEC2,
	"proxmox": ParseProxmox,
	"vsphere": ParseVSphere,
}

// Device is what each driver implements. Its TimingOverrides method starts from [Config.Timing].
type Device interface {
	fencing.TimingOverrider
	fencing.VMFinder
}
