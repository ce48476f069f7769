package health

// Finding is one rule that was evaluated: what went in, what came out, and one
// sentence for people.
type Finding struct {
	Rule    string `json:"rule"`
	Inputs  string `json:"inputs,omitempty"`
	Verdict string `json:"verdict"` // one of those below
	Text    string `json:"text"`
}

// The verdicts of a finding.
const (
	Yes  = "yes"
	No   = "no"
	Wait = "wait"

	Overridden = "overridden" // no, and the order names the rule
)

// VerdictOf returns the verdict of a rule that does not wait.
func VerdictOf(ok bool) string {
	if ok {
		return Yes
	}
	return No
}
