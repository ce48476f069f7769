package fencing

import "context"

// HardwareReader is a device that can also report the power supplies and the storage of its
// machine. No fencing decision depends on that report.
type HardwareReader interface {
	// ReadHardware sends one request at a time, and sends no further request after ctx has ended.
	// The error is an [ErrPermanent] if a retry cannot help, for example after a rejected login.
	ReadHardware(ctx context.Context) (Hardware, error)
}

// Hardware is what a device reports about the parts of its machine.
type Hardware struct {
	Model string

	Supplies []Part
	// PowerGroups holds the groups of power supplies whose redundancy the device monitors.
	PowerGroups []Part
	// Controllers holds only the storage controllers that report a problem.
	Controllers []Part
	Volumes     []Part
	Drives      []Part

	// PowerErrors and StorageErrors describe the resources that could not be read. If there are
	// any, the lists of parts may be incomplete.
	PowerErrors, StorageErrors []string
}

// Part is a power supply, a group of supplies, a storage controller, a volume or a drive.
type Part struct {
	Name   string
	Health PartHealth
	// Details holds the device's own words for the part, such as "RAID1, Warning, rebuilding".
	Details string
	// Layout is set for a group of supplies and for a volume.
	Layout Layout
	// IsPassThrough is true for a drive that is neither a spare nor known to belong to a volume.
	// The operating system may use such a drive directly, with or without software RAID.
	IsPassThrough bool
}

// PartHealth is the condition of a [Part]. The values are ordered, and a higher value is worse.
type PartHealth int

// These are the values of [PartHealth].
const (
	PartUnknown PartHealth = iota
	PartAbsent             // The bay is empty.
	PartOK
	PartWarning
	PartCritical
)

// Layout tells whether a part is designed to survive the failure of one of its members.
type Layout int

// These are the values of [Layout].
const (
	LayoutUnknown Layout = iota
	LayoutRedundant
	LayoutNotRedundant
)
