// Package fencing powers a host off and confirms that it is off.
//
// A host has fencing levels, and a level has devices. Each device is one power path, such as a BMC
// or an outlet. Levels are tried in order. All devices of a level are switched at the same time,
// and every one of them must be read as Off. Only readings count: the response to a command never
// confirms anything, and a device that does not respond gives [Unknown], never success.
//
// A device returns [ErrPermanent] for a failure that no retry can fix. Everything else is retried
// until the deadline.
//
// Start reading at [Off] in off.go. Then read level.go (the devices of one level), attempt.go (one
// device) and confirm.go (when readings confirm a state). Each driver is a subdirectory. It
// implements [Device], parses its settings with [Open], and is tested with package fencetest.
//
// The package does not decide whether a host should be fenced. It starts nothing on its own, keeps
// no state between calls, and does not depend on the witness packages.
package fencing
