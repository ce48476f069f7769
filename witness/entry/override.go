package entry

// Override is the word of a person about a pool or a target. It counts more than any check,
// but not more than a proof that a host is off.
type Override struct {
	Target  string `json:"target,omitempty"`
	State   string `json:"state"`
	Expires Time   `json:"expires,omitempty"` // cluster time; 0 = never
	By      string `json:"by"`
	Reason  string `json:"reason"`
	Wall    int64  `json:"wall"`
}

// The states that people force.
const (
	OverrideUp      = "up"
	OverrideDown    = "down"
	OverridePrimary = "primary" // it alone is answered, as long as it is healthy
	OverridePrepare = "prepare" // of a pool: lower the TTL, a change is coming
	OverrideHold    = "hold"    // of a pool: checks and other people change nothing
	OverrideRelease = "release" // the end of a hold
	OverrideClear   = "clear"   // take back what was forced
)

// IsExpired says whether its time has passed. It stays in the state until the leader takes it out.
func (f *Override) IsExpired(now Time) bool { return f.Expires != 0 && now >= f.Expires }
