package update

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
)

// What becomes of a version; witness.MachineVersion has the same words.
const (
	StepInstalled  = "installed" // it starts now, on trial
	StepConfirmed  = "kept"      // the witness is well with it
	StepRolledBack = "returned"  // it was not, and the machine has gone back
	StepLost       = "lost"      // the power was cut before it was on the disk
	StepRefused    = "refused"
	StepFound      = "found" // it came in no way that we know
)

// Event is what the first process of a machine tells its witness about a version, so
// that it gets into the log. It travels as YAML.
type Event struct {
	Step    string
	Version string
	Before  string // that ran when it came
	By      string // who brought it
	Key     string // see [KeyID]
	Reason  string
	Change  string // if it is about settings instead: what is different
}

// KeyID names the key that signed an update: the first 16 hexadecimal digits of the
// SHA-256 of its public half.
func KeyID(public ed25519.PublicKey) string {
	sum := sha256.Sum256(public)
	return hex.EncodeToString(sum[:8])
}
