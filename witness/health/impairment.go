package health

import "github.com/quorate/quorate/witness/api"

// Impairment says why a witness cannot be relied on. It may answer all the same: a
// witness that stores nothing of the log gives no decision its vote, and learns of none.
// It is what one witness knows of another now, and never part of the state.
type Impairment struct {
	Witness string `json:"witness"`
	Cause   string `json:"cause"`            // stable id, one of those below
	Reason  string `json:"reason"`           // completes a sentence that begins with the name of the witness
	Peer    string `json:"peer,omitempty"`   // ImpairedAddressMismatch, ImpairedAddressRejected: where it is now, host:port; "" if nobody knows
	Detail  string `json:"detail,omitempty"` // the error, as the witness has it that met it
}

// Causes of an impairment.
const (
	ImpairedDiskFull        = "disk-full"        // a write failed for want of room, or the next one soon will
	ImpairedDiskError       = "disk-error"       // a write failed, or the file system takes none
	ImpairedAddressRejected = "address-rejected" // it was started at another address, and is refused there
	ImpairedAddressMismatch = "address-mismatch" // it is not where the others look for it
	ImpairedUnreachable     = "unreachable"      // it reaches the others, and they do not reach it
	ImpairedCertificate     = "certificate"      // its certificate has ended, or is another authority's
	ImpairedRefused         = "refused"          // another witness refuses to talk to it
	ImpairedWiped           = "wiped"            // it has come back with an empty or another data directory
	ImpairedStopped         = "stopped"          // its machine answers, and no witness runs there
	ImpairedRolledBack      = "rolled-back"      // it was put back to an earlier state, and asks before it votes
	ImpairedBehind          = "behind"           // it answers, and has not stored what was decided

	ImpairedMovedOrCopied = "moved-or-copied" // it was moved or copied, and needs an operator's confirmation
	ImpairedDiverged      = "diverged"        // its state differs from that of a majority
	ImpairedDisputed      = "disputed"        // its state differs from another one, and no majority decides
	ImpairedSkippingEntry = "skipping-entry"  // it waits for the others in order to skip a log entry
)

// Text is the impairment in one sentence.
func (i *Impairment) Text() string { return i.Witness + " " + i.Reason }

// IsDeliberate reports whether the witness runs and has itself stopped taking part, for safety.
func (i *Impairment) IsDeliberate() bool {
	switch i.Cause {
	case ImpairedRolledBack, ImpairedMovedOrCopied, ImpairedDiverged, ImpairedDisputed, ImpairedSkippingEntry:
		return true
	}
	return false
}

// NextSteps is the way back, step by step.
func (i *Impairment) NextSteps() []api.Remedy {
	name := i.Witness
	doctor := api.Remedy{Text: "for more details, run:", Host: name, Command: "witnessctl doctor"}
	switch i.Cause {
	case ImpairedDiskFull:
		return []api.Remedy{
			{Text: "free up disk space. To find the largest directories, run:", Host: name, Command: "du -xh / | sort -h | tail -20"},
			{Text: "if the full disk has stopped the witness, restart it:", Host: name, Command: "systemctl restart witnessd"},
		}
	case ImpairedDiskError:
		return []api.Remedy{{
			Text: "replace the disk. To see the kernel's error messages, run:", Host: name,
			Command: "dmesg --level=err,warn",
		}}
	case ImpairedAddressRejected:
		return []api.Remedy{{
			Text: "give " + name + " its old address again, or an unused address that the other witnesses can reach. " +
				"The witnesses start using the address automatically. To verify, run:",
			Command: "witnessctl witness list",
		}}
	case ImpairedAddressMismatch:
		to := i.Peer
		if to == "" {
			to = "HOST:PORT"
		}
		return []api.Remedy{{
			Text:    "record the new address of the witness:",
			Command: "witnessctl witness set-address " + name + " " + to,
		}}
	case ImpairedUnreachable:
		return []api.Remedy{
			{Text: "a firewall or the network keeps the other witnesses from reaching this witness. " +
				"Allow them to reach its peer port. To check that the witness is listening, run:", Host: name, Command: "ss -lntp"},
			doctor,
		}
	case ImpairedCertificate:
		return []api.Remedy{
			{Text: "find out which certificate is affected, and whether the clock is correct:", Host: name, Command: "witnessd doctor"},
			{
				Text:    "replace the certificate with a renewed one, or create an invitation to get a new certificate:",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedRolledBack:
		return []api.Remedy{
			{Text: "start the other witnesses. This witness rejoins automatically as soon as they respond"},
			{Text: "a changed VM generation ID can be a false alarm. If that is the only sign of a rollback, " +
				"make sure that the VM was not restored from a snapshot. " +
				"Only then set `hardware: {ignore_vm_generation_id: true}` in witnessd.yaml, and start the witness"},
			{Text: "use this last resort only if the missing witnesses are permanently lost. Stop all surviving witnesses. " +
				"Then recover on one survivor, preferably one that was not rolled back:", Host: name, Command: "witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost NAME,NAME"},
		}
	case ImpairedWiped:
		return []api.Remedy{
			{
				Text:    "if its data disk is just not mounted, mount it and restart the witness. Otherwise remove the witness:",
				Command: "witnessctl witness remove " + name + " --reason 'it has lost its Raft log'",
			},
			{
				Text: "then stop witnessd on that machine, and move its configuration and data directories aside. " +
					"If the machine is an appliance, factory-reset it instead. Join the machine under a new name. " +
					"Afterwards, copy back your own settings, such as DNS keys. To get the join instructions, run:",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedMovedOrCopied:
		return []api.Remedy{
			{Text: "if this machine is an unwanted copy of " + name + ", shut it down"},
			{
				Text: "if this machine is the intended witness, shut down every other copy and confirm the move:",
				Host: name, Command: "witnessd confirm-move",
			},
		}
	case ImpairedDiverged:
		return []api.Remedy{
			{
				Text:    "keep a copy of its data directory for a bug report, test its memory and disk, and remove the witness:",
				Command: "witnessctl witness remove " + name + " --reason 'its state has diverged'",
			},
			{
				Text:    "join it again under a new name with an empty data directory (docs/guides/replace-witness.md):",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedDisputed:
		return []api.Remedy{
			{Text: "start the witnesses that are down. " +
				"The witnesses then compare their data. Each witness whose data matches the majority resumes automatically"},
			{Text: "if those witnesses are permanently lost, choose the witness whose data you trust, " +
				"and recover from it (docs/guides/replace-witness.md)"},
		}
	case ImpairedSkippingEntry:
		return []api.Remedy{{Text: "skip the same Raft log entry on the other witnesses with `witnessd skip-entry`. " +
			"Then start those witnesses (docs/guides/replace-witness.md)"}}
	case ImpairedRefused:
		return []api.Remedy{{Text: "follow the advice of this command:", Host: name, Command: "witnessctl doctor"}}
	}
	return UnreachableWitnessSteps(name)
}
