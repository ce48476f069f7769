package health

// Finding records the evaluation of one rule: its inputs, its verdict, and a sentence for the
// operator.
type Finding struct {
	Rule    string `json:"rule"`
	Inputs  string `json:"inputs,omitempty"`
	Verdict string `json:"verdict"` // One of Yes, No, Wait and Overridden.
	Text    string `json:"text"`
}

// These are the verdicts of a finding.
const (
	Yes  = "yes"
	No   = "no"
	Wait = "wait"

	Overridden = "overridden" // The verdict is no, but the request overrides this rule by name.
)

// VerdictOf returns [Yes] if ok is true, and [No] otherwise. It is for rules that never have to
// wait.
func VerdictOf(ok bool) string {
	if ok {
		return Yes
	}
	return No
}
