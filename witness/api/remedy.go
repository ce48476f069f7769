package api

// Remedy is one step by which a person ends a state that does not end by itself.
type Remedy struct {
	Text    string `json:"text,omitempty" doc:"what to know or check before you run the command"`
	Host    string `json:"host,omitempty" doc:"the host on which to run the command; if absent, run it anywhere that witnessctl works"`
	Command string `json:"command,omitempty" doc:"the complete command; absent if no command fixes the problem"`
}

// FormatCommand is the command behind the prompt of the machine that it is for: what
// stands behind the dollar can be pasted. It is "" without a command.
func (r *Remedy) FormatCommand() string {
	if r.Command == "" {
		return ""
	}
	return r.Host + "$ " + r.Command
}
