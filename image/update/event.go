package update

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
)

// These are the values of [Event.Step]: the outcomes of an update. membership.ApplianceUpdate uses
// the same values.
const (
	StepInstalled  = "installed" // The version boots now, on trial: it can still be rolled back.
	StepConfirmed  = "kept"      // The witness is healthy with the version.
	StepRolledBack = "returned"  // The witness was not healthy, and the machine has rolled back.
	StepLost       = "lost"      // The power failed before the version was on the disk.
	StepRefused    = "refused"
	StepFound      = "found" // The machine does not know how the version was installed.
)

// Event is what the init process of an appliance reports to its witness about a version, so that
// the witness records it in the Raft log. It is encoded as YAML.
type Event struct {
	Step    string
	Version string
	Before  string // Before is the version that was running when the update arrived.
	By      string // By names the user who supplied the update.
	Key     string // Key is the [KeyID] of the signing key.
	Reason  string
	Change  string // Change describes the difference, if the event is about settings instead of a version.
}

// KeyID identifies the key that signed an update. It is the first 16 hexadecimal digits of the
// SHA-256 of the public key.
func KeyID(public ed25519.PublicKey) string {
	sum := sha256.Sum256(public)
	return hex.EncodeToString(sum[:8])
}
