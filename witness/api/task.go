package api

import "time"

// BackupReport is an agent's report about the database backups of a cluster. It is not stored in
// the Raft log.
type BackupReport struct {
	Host  string  `json:"host" minLength:"1" maxLength:"63" doc:"the host of the agent that sends this report"`
	Label string  `json:"label,omitempty" maxLength:"100" doc:"the label of the newest complete backup; absent if there is an error"`
	Age   float64 `json:"age,omitempty" minimum:"0" maximum:"2000000000" doc:"seconds since the newest complete backup finished, by the host's clock"`
	Error string  `json:"error,omitempty" maxLength:"2000" doc:"why the agent found no backup"`

	OldestLabel string  `json:"oldest_label,omitempty" maxLength:"100" doc:"the label of the oldest backup that can be restored"`
	OldestAge   float64 `json:"oldest_age,omitempty" minimum:"0" maximum:"2000000000" doc:"seconds since the oldest backup finished, by the host's clock"`
	History     string  `json:"history,omitempty" enum:"complete,expired" doc:"the state of the backup history: 'complete' if the very first backup still exists, or 'expired' if older backups have expired; absent if unknown"`
}

// These are the values in a [Task] that an agent has to recognize.
const (
	StepHook  = "hook"  // The step runs one of the agent's commands.
	StepCheck = "check" // The step only checks whether the resources could move.

	// StepNetwork is the step of a partition or delay drill. [Task.Fault] describes what to do.
	StepNetwork = "network"

	ExecutionFailover = "failover" // The mode of an execution whose primary is down.

	// CommandBackup is the built-in command that makes a database backup.
	CommandBackup = "backup"
	// CommandRestore is the built-in command that tests a restore.
	CommandRestore = "restore"
)

// Task is a running step of a recovery plan that an agent has to perform.
type Task struct {
	Key string `json:"key" doc:"the unique ID of this task. An agent must run the task only once, even if it receives the same ID again"`
	// Execution is the ID of the execution that contains the step.
	Execution uint64 `json:"execution"`
	// Plan is the name of the recovery plan.
	Plan string `json:"plan"`
	// Mode is the mode of the execution, such as [ExecutionFailover].
	Mode        string     `json:"mode"`
	Step        TaskStep   `json:"step"`
	Epoch       uint64     `json:"epoch" doc:"the cluster's promotion counter (epoch) when the step started"`
	SecondsLeft float64    `json:"seconds_left" doc:"seconds until the step times out"`
	Primary     TaskMember `json:"primary,omitzero" doc:"the current primary"`
	Target      TaskMember `json:"target,omitzero" doc:"the member to which the task moves the cluster's resources"`
	// Members lists the members of the cluster.
	Members []TaskMember `json:"members,omitempty"`
	Fault   *TaskFault   `json:"fault,omitempty" doc:"the network fault (a partition or a delay) that a drill simulates; present only for a network step"`
}

// TaskFault describes the network fault of a partition or delay drill on one host. The fault
// affects the traffic between that host and its peers, and between that host and the witnesses.
type TaskFault struct {
	Action       string     `json:"action" enum:"check,begin,end" doc:"whether the agent must check, begin or end the simulated network fault"`
	Seconds      float64    `json:"seconds" doc:"how long the fault lasts"`
	DelaySeconds float64    `json:"delay_seconds,omitempty" doc:"the delay in seconds that the drill adds to each network packet; absent if the drill simulates a partition"`
	Peers        []TaskPeer `json:"peers,omitempty" doc:"the hosts whose traffic with this host is blocked or delayed during the drill"`
	CleanUp      bool       `json:"clean_up,omitempty" doc:"true if the drill has ended early, so the agent must only remove the simulated network fault"`
}

// These are the values of [TaskFault.Action].
const (
	FaultCheck = "check" // The agent confirms that it may and can apply the fault.
	FaultBegin = "begin" // The agent applies the fault, and measures its effect.
	FaultEnd   = "end"   // The agent removes the fault.
)

// These limits apply to every network fault. Both the witnesses and the agent enforce them.
const (
	MaxFaultDuration = time.Hour
	MaxFaultDelay    = 5 * time.Second
)

// TaskPeer is a host on the other side of a [TaskFault].
type TaskPeer struct {
	Host      string   `json:"host" doc:"the name of the host"`
	Addresses []string `json:"addresses" doc:"all addresses of the host"`
	Port      uint16   `json:"port,omitempty" doc:"the port on which a cluster member on this host runs its service; absent if unknown"`
}

// TimeLeft returns the time until the step times out, counted from the response.
func (t Task) TimeLeft() time.Duration { return time.Duration(t.SecondsLeft * float64(time.Second)) }

// TaskStep is the definition of the step that a [Task] performs.
type TaskStep struct {
	ID string `json:"id"`
	// Kind is the type of the step, such as [StepHook] or [StepCheck].
	Kind    string `json:"kind"`
	Command string `json:"command,omitempty" doc:"the name of the command that a hook step runs. The command is defined in the agent's configuration"`
}

// TaskMember is the location of a cluster member.
type TaskMember struct {
	Member  string `json:"member"`
	Host    string `json:"host"`
	Site    string `json:"site,omitempty"`
	Address string `json:"address" doc:"the first address of the host"`
	// Port is the port of the member's service, or 0 if none is configured.
	Port uint16 `json:"port,omitempty"`
	Node uint32 `json:"node,omitempty" doc:"the corosync node ID"`
}

// TaskOutcome is the result of a [Task].
type TaskOutcome struct {
	Host string `json:"host" minLength:"1" maxLength:"63" doc:"the host of the agent"`
	// OK is true if the task succeeded.
	OK       bool          `json:"ok,omitempty"`
	Text     string        `json:"text" doc:"a short description of the result. After a failure, it also tells the operator what to do next"`
	From     string        `json:"from,omitempty" maxLength:"200" doc:"the member that ran the Pacemaker resources before this task moved them"`
	Findings []TaskFinding `json:"findings,omitempty" maxItems:"20"`
}

// TaskFinding is the result of one check within a task.
type TaskFinding struct {
	// Rule is the ID of the check.
	Rule string `json:"rule"`
	// Inputs shows the values that were checked.
	Inputs  string `json:"inputs,omitempty"`
	Verdict string `json:"verdict" enum:"yes,no"`
	// Text states the result in one sentence.
	Text string `json:"text"`
}

// These are the values of [TaskFinding.Verdict].
const (
	VerdictYes = "yes"
	VerdictNo  = "no"
)

// MaxTaskText limits the text of an outcome or a finding, in bytes.
const MaxTaskText = 2000
