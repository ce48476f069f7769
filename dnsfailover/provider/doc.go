// Package provider writes records into externally hosted zones, either through the API of a DNS
// provider or through a name server that accepts dynamic updates.
//
// It uses the record types of github.com/libdns/libdns, but not its interfaces, which have no
// conditional write. Without one, a witness that was paused could restore the address of an old
// primary.
//
// The caller decides which addresses a name should have. The entry point is [Target.Write], and
// open.go has the table of drivers.
package provider
