package api

// Remedy is one step by which a person ends a state that does not end by itself.
type Remedy struct {
	Text string `json:"text,omitempty" doc:"what to know or check before you run the command"`
	On   string `json:"host,omitempty" doc:"the host on which to run the command; if absent, run it anywhere that witnessctl works"`
	Run  string `json:"command,omitempty" doc:"the complete command; absent if no command fixes the problem"`
}

// Prompt is the command behind the prompt of the machine that it is for: what
// stands behind the dollar can be pasted. It is "" without a command.
func (r *Remedy) Prompt() string {
	if r.Run == "" {
		return ""
	}
	return r.On + "$ " + r.Run
}
