// Package simulated provides a simulated baseboard management controller (BMC) that serves Redfish
// over HTTPS. It can switch something real, because it calls the embedding program's hooks when a
// ForceOff or On command takes effect. It reproduces the faults of real BMCs, which can be set
// while it runs.
//
// The demo, the tests and the documentation use the package. Independent code validates the
// simulation: the integration test drives it with Debian's fence_redfish. The package shares no
// code with the Redfish driver.
package simulated
