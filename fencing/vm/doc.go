// Package vm holds the settings of the fence drivers for virtual machines and cloud instances.
//
// The drivers are in subdirectories, and use large client libraries. They are compiled only with the
// build tag vmclients, and run in the separate program witness-vmfence. Package remote starts that
// program when a witness first uses such a device. This package imports none of those libraries, so
// that witnessd and witnessctl can validate the settings.
//
// A VM is off only if every place where it could run says so. A VM that is paused, suspended, saved,
// stopping, not found or unreachable is not off.
package vm
