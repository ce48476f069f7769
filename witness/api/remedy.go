package api

// Remedy is one step that an operator takes to fix a problem that does not resolve automatically.
type Remedy struct {
	Text    string `json:"text,omitempty" doc:"what to know or check before you run the command"`
	Host    string `json:"host,omitempty" doc:"the host on which to run the command; if absent, run it anywhere that witnessctl works"`
	Command string `json:"command,omitempty" doc:"the complete command; absent if no command fixes the problem"`
}

// FormatCommand returns the command after a shell prompt that names its host, such as "db1$
// reboot". The text after the dollar sign can be pasted into a shell. It returns "" if there is no
// command.
func (r *Remedy) FormatCommand() string {
	if r.Command == "" {
		return ""
	}
	return r.Host + "$ " + r.Command
}
