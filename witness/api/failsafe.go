package api

// FailsafeReport is what a member reports about failsafe mode. It is empty for a client that does
// not take part.
type FailsafeReport struct {
	Port uint16 `json:"port,omitempty" doc:"the UDP port on which the member's agent accepts failsafe requests. Absent if it does not take part"`

	Generation uint64 `json:"generation,omitempty" doc:"of the primary: the generation of the last answer that it has received"`
	Reached    bool   `json:"reached,omitempty" doc:"of the primary: every standby has recently answered a failsafe request"`
	Error      string `json:"error,omitempty" maxLength:"500" doc:"of the primary: which standby does not answer"`
	Active     bool   `json:"active,omitempty" doc:"of the primary: its renewal is overdue, and it is running on the promises of the standbys"`

	Stopped   uint64   `json:"stopped,omitempty" doc:"of a standby: the generation in which it was told to stop giving promises, and has done so"`
	Remaining Duration `json:"remaining,omitempty" minimum:"0" maximum:"86400" doc:"seconds until the last promise of a standby that has stopped expires, including the primary's self-fencing time"`
}

// FailsafeAnswer tells a member how to take part in failsafe mode. Each answer replaces the one before.
type FailsafeAnswer struct {
	Generation uint64         `json:"generation" doc:"changes with the epoch and with the members of the cluster"`
	Peers      []FailsafePeer `json:"peers,omitempty" doc:"for the primary: it may continue only while all of them give a promise"`
	Key        string         `json:"key,omitempty" doc:"for a standby: the secret that authenticates the primary's requests. Without it, give no promise"`
	Stop       bool           `json:"stop,omitempty" doc:"for a standby: the primary's lease has expired. Give no more promises, and report that"`

	Standby string `json:"-"` // The member for which the witness derives Key. It is not sent.
}

// FailsafePeer is a standby whose promise the primary needs.
type FailsafePeer struct {
	Member    string   `json:"member"`
	Addresses []string `json:"addresses"`
	Port      uint16   `json:"port" doc:"a UDP port"`
	Key       string   `json:"key" doc:"the secret that the primary shares with this standby"`
}
