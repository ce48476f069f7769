package health

import "github.com/quorate/quorate/witness/api"

// Impairment says why a witness cannot be relied on. It may answer all the same: a
// witness that stores nothing of the log gives no decision its vote, and learns of none.
// It is what one witness knows of another now, and never part of the state.
type Impairment struct {
	Witness string `json:"witness"`
	Cause   string `json:"cause"`            // stable id, one of those below
	Why     string `json:"why"`              // completes a sentence that begins with the name of the witness
	Peer    string `json:"peer,omitempty"`   // ImpairedAddress, ImpairedMove: where it is now, host:port; "" if nobody knows
	Detail  string `json:"detail,omitempty"` // the error, as the witness has it that met it
}

// Causes of an impairment.
const (
	ImpairedDiskFull    = "disk-full"   // a write failed for want of room, or the next one soon will
	ImpairedDisk        = "disk"        // a write failed, or the file system takes none
	ImpairedMove        = "move"        // it was started at another address, and is refused there
	ImpairedAddress     = "address"     // it is not where the others look for it
	ImpairedUnreachable = "unreachable" // it reaches the others, and they do not reach it
	ImpairedCertificate = "certificate" // its certificate has ended, or is another authority's
	ImpairedRefused     = "refused"     // another witness refuses to talk to it
	ImpairedWiped       = "wiped"       // it has come back with an empty or another data directory
	ImpairedStopped     = "stopped"     // its machine answers, and no witness runs there
	ImpairedRolledBack  = "rolled-back" // it was put back to an earlier state, and asks before it votes
	ImpairedBehind      = "behind"      // it answers, and has not stored what was decided

	ImpairedMachine  = "other-machine" // it was moved or copied, and needs an operator's confirmation
	ImpairedDiverged = "diverged"      // its state differs from that of a majority
	ImpairedDisputed = "disputed"      // its state differs from another one, and no majority decides
	ImpairedSkipping = "skipping"      // it waits for the others in order to skip a log entry
)

// Text is the impairment in one sentence.
func (i *Impairment) Text() string { return i.Witness + " " + i.Why }

// IsDeliberate reports whether the witness runs and has itself stopped taking part, for safety.
func (i *Impairment) IsDeliberate() bool {
	switch i.Cause {
	case ImpairedRolledBack, ImpairedMachine, ImpairedDiverged, ImpairedDisputed, ImpairedSkipping:
		return true
	}
	return false
}

// Do is the way back, step by step.
func (i *Impairment) Do() []api.Remedy {
	name := i.Witness
	doctor := api.Remedy{Text: "this says more:", On: name, Run: "witnessctl doctor"}
	switch i.Cause {
	case ImpairedDiskFull:
		return []api.Remedy{
			{Text: "remove what nobody needs there; this shows what is largest:", On: name, Run: "du -xh / | sort -h | tail -20"},
			{Text: "if the witness has stopped for that:", On: name, Run: "systemctl restart witnessd"},
		}
	case ImpairedDisk:
		return []api.Remedy{{Text: "the kernel says more; replace the disk:", On: name, Run: "dmesg --level=err,warn"}}
	case ImpairedMove:
		return []api.Remedy{{Text: "give " + name + " its old address back, or a free one at which the others reach its peer port; they follow by themselves, as this shows:", Run: "witnessctl member list"}}
	case ImpairedAddress:
		to := i.Peer
		if to == "" {
			to = "HOST:PORT"
		}
		return []api.Remedy{{Text: "tell the others where it is now:", Run: "witnessctl member update " + name + " " + to}}
	case ImpairedUnreachable:
		return []api.Remedy{{Text: "let the other witnesses through to its peer port: a firewall, or the network, keeps them out. This says whether it listens:", On: name, Run: "ss -lntp"}, doctor}
	case ImpairedCertificate:
		return []api.Remedy{
			{Text: "this says which certificate, and whether its clock is right:", On: name, Run: "witnessd doctor"},
			{Text: "put a renewed one in its place, or give the machine a new certificate with an invitation:", Run: "witnessctl member invite"},
		}
	case ImpairedRolledBack:
		return []api.Remedy{
			{Text: "start the witnesses that it waits for; it takes part again by itself as soon as they have answered"},
			{Text: "if only its generation ID has changed, and you know that nobody has restored its machine: start it with `hardware: {ignore_generation: true}` in its witnessd.yaml"},
			{Text: "only if those that it waits for are lost for good, stop the rest and let one go on alone; better one that was not put back than this one:", On: name, Run: "witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost NAME,NAME"},
		}
	case ImpairedWiped:
		return []api.Remedy{
			{Text: "if its disk is only not mounted, mount it and start the witness again. Otherwise take it out:", Run: "witnessctl member remove " + name + " --reason 'it has lost its log'"},
			{Text: "then stop witnessd there, move its configuration and data folders aside (an appliance: factory-reset), and let it join under a new name (copy your own settings, such as DNS keys, afterwards); this prints how:", Run: "witnessctl member invite"},
		}
	case ImpairedMachine:
		return []api.Remedy{
			{Text: "if this machine is an unwanted copy of " + name + ", shut it down"},
			{Text: "if it is to keep the vote, shut down every other copy and confirm the move:", On: name, Run: "witnessd confirm-move"},
		}
	case ImpairedDiverged:
		return []api.Remedy{
			{
				Text: "keep a copy of its data directory for a bug report, test its memory and disk, and remove it:",
				Run:  "witnessctl member remove " + name + " --reason 'its state has diverged'",
			},
			{Text: "let it join under a new name with an empty data directory (docs/witness-repair.md):", Run: "witnessctl member invite"},
		}
	case ImpairedDisputed:
		return []api.Remedy{
			{Text: "start the witnesses that are down; the witness that a majority confirms resumes automatically"},
			{Text: "if they are lost for good, choose one state and recover from it (docs/witness-repair.md)"},
		}
	case ImpairedSkipping:
		return []api.Remedy{{Text: "run the same skip-entry command on those witnesses and start them (docs/witness-repair.md)"}}
	case ImpairedRefused:
		return []api.Remedy{{Text: "do what that says:", On: name, Run: "witnessctl doctor"}}
	}
	return Awaken(name)
}
