package entry

// Force is the word of a person about a pool or a target. It counts more than any check,
// but not more than a proof that a host is off.
type Force struct {
	Target  string `json:"target,omitempty"`
	State   string `json:"state"`
	Expires Time   `json:"expires,omitempty"` // cluster time; 0 = never
	By      string `json:"by"`
	Reason  string `json:"reason"`
	Wall    int64  `json:"wall"`
}

// The states that people force.
const (
	ForceUp      = "up"
	ForceDown    = "down"
	ForcePrimary = "primary" // it alone is answered, as long as it is healthy
	ForcePrepare = "prepare" // of a pool: lower the TTL, a change is coming
	ForceHold    = "hold"    // of a pool: checks and other people change nothing
	ForceRelease = "release" // the end of a hold
	ForceClear   = "clear"   // take back what was forced
)

// Over says whether its time has passed. It stays in the state until the leader takes it out.
func (f *Force) Over(now Time) bool { return f.Expires != 0 && now >= f.Expires }
