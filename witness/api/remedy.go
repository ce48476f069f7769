package api

// Remedy is one step by which a person ends a state that does not end by itself.
type Remedy struct {
	Text string `json:"text,omitempty" doc:"what to know, or to look at, before"`
	On   string `json:"on,omitempty" doc:"host on which the command is to run; without it, wherever witnessctl works"`
	Run  string `json:"run,omitempty" doc:"the command, complete, with the names of this case; nothing if no command ends it"`
}

// Prompt is the command behind the prompt of the machine that it is for: what
// stands behind the dollar can be pasted. It is "" without a command.
func (r *Remedy) Prompt() string {
	if r.Run == "" {
		return ""
	}
	return r.On + "$ " + r.Run
}
