// Package redfish fences a machine through its baseboard management controller (BMC) or through the
// outlets of a power distribution unit (PDU), using the Redfish protocol (DSP0266, DSP0268).
// README.md and OUTLETS.md describe the settings. [Device.ReadHardware] also reads the health of a
// machine's power supplies and storage.
//
// The gofish library only logs in and sends the requests. This package parses the power state and
// the actions, and makes every decision.
package redfish
