package health

import "github.com/quorate/quorate/witness/api"

// Impairment describes why a witness cannot be relied on, even though it may still respond. For
// example, a witness that cannot store log entries neither votes for decisions nor learns of them.
// An impairment is one witness's current knowledge of another, and is never part of the replicated
// state.
type Impairment struct {
	Witness string `json:"witness"`
	Cause   string `json:"cause"`  // One of the stable Impaired IDs below.
	Reason  string `json:"reason"` // The rest of a sentence that starts with the witness's name.
	// Peer is the current address (host:port) of the witness, or "" if it is unknown. It is used
	// only with ImpairedAddressMismatch and ImpairedAddressRejected.
	Peer   string `json:"peer,omitempty"`
	Detail string `json:"detail,omitempty"` // The error, as reported by the witness that encountered it.
}

// These are the causes of an impairment.
const (
	// ImpairedDiskFull means that a write failed for lack of space, or that one soon will.
	ImpairedDiskFull = "disk-full"
	// ImpairedDiskError means that a write failed, or that the file system accepts no writes.
	ImpairedDiskError = "disk-error"
	// ImpairedAddressRejected means that the witness was started at a new address, which was
	// rejected.
	ImpairedAddressRejected = "address-rejected"
	// ImpairedAddressMismatch means that the witness is not at the address that the others use for
	// it.
	ImpairedAddressMismatch = "address-mismatch"
	// ImpairedUnreachable means that the witness reaches the others, but they cannot reach it.
	ImpairedUnreachable = "unreachable"
	// ImpairedCertificate means that the witness's certificate has expired or is from another CA.
	ImpairedCertificate = "certificate"
	// ImpairedRefused means that another witness refuses to communicate with the witness.
	ImpairedRefused = "refused"
	// ImpairedWiped means that the witness has come back with an empty or different data directory.
	ImpairedWiped = "wiped"
	// ImpairedStopped means that the machine responds, but no witness is running on it.
	ImpairedStopped = "stopped"
	// ImpairedRolledBack means that the witness was reset to an earlier state, and queries the
	// others before it votes again.
	ImpairedRolledBack = "rolled-back"
	// ImpairedBehind means that the witness responds, but has not stored the committed entries.
	ImpairedBehind = "behind"
	// ImpairedMovedOrCopied means that the witness was moved or copied, and needs an operator's
	// confirmation.
	ImpairedMovedOrCopied = "moved-or-copied"
	// ImpairedDiverged means that the witness's state differs from that of a majority.
	ImpairedDiverged = "diverged"
	// ImpairedDisputed means that the witness's state differs from that of another witness, and
	// that no majority shows which state is correct.
	ImpairedDisputed = "disputed"
	// ImpairedSkippingEntry means that the witness waits for the others in order to skip a log
	// entry.
	ImpairedSkippingEntry = "skipping-entry"
)

// Text describes the impairment in one sentence that starts with the name of the witness.
func (i *Impairment) Text() string { return i.Witness + " " + i.Reason }

// IsDeliberate reports whether the witness runs and has itself stopped taking part, for safety. The
// report of a lost quorum names such witnesses, because they still respond and an operator could
// not guess the cause.
func (i *Impairment) IsDeliberate() bool {
	switch i.Cause {
	case ImpairedRolledBack, ImpairedMovedOrCopied, ImpairedDiverged, ImpairedDisputed, ImpairedSkippingEntry:
		return true
	}
	return false
}

// NextSteps returns the steps, in order, with which an operator returns the witness to service. A
// cause without its own steps gets those of [UnreachableWitnessSteps].
func (i *Impairment) NextSteps() []api.Remedy {
	name := i.Witness
	runDoctor := api.Remedy{Text: "for more details, run:", Host: name, Command: "witnessctl doctor"}
	switch i.Cause {
	case ImpairedDiskFull:
		return []api.Remedy{
			{
				Text:    "free up disk space. To find the largest directories, run:",
				Host:    name,
				Command: "du -xh / | sort -h | tail -20",
			},
			{
				Text:    "if the full disk has stopped the witness, restart it:",
				Host:    name,
				Command: "systemctl restart witnessd",
			},
		}
	case ImpairedDiskError:
		return []api.Remedy{{
			Text: "replace the disk. To see the kernel's error messages, run:", Host: name,
			Command: "dmesg --level=err,warn",
		}}
	case ImpairedAddressRejected:
		return []api.Remedy{{
			Text: "give " + name + " its old address or an unused one. The other witnesses detect the change " +
				"automatically if they can reach that address. To verify, run:",
			Command: "witnessctl witness list",
		}}
	case ImpairedAddressMismatch:
		newAddress := i.Peer
		if newAddress == "" {
			newAddress = "HOST:PORT"
		}
		return []api.Remedy{{
			Text:    "record the new address of the witness:",
			Command: "witnessctl witness set-address " + name + " " + newAddress,
		}}
	case ImpairedUnreachable:
		return []api.Remedy{
			{
				Text: "check the firewall and the network. The witness must be reachable on its peer port. To see " +
					"whether it is listening, run:",
				Host:    name,
				Command: "ss -lntp",
			},
			runDoctor,
		}
	case ImpairedCertificate:
		return []api.Remedy{
			{
				Text:    "first check the certificate and the clock of " + name + ":",
				Host:    name,
				Command: "witnessd doctor",
			},
			{
				Text: "if the certificate is wrong or expired, get a new one from the other witnesses. This requires " +
					"an invitation:",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedRolledBack:
		return []api.Remedy{
			{Text: "start the other witnesses if they are down. " +
				"Witness " + name + " rejoins automatically as soon as they respond"},
			{Text: "a changed VM generation ID can be a false alarm. Override this check only if you are sure that " +
				"the VM was not restored from a snapshot: set `hardware: {ignore_vm_generation_id: true}` in " +
				"witnessd.yaml, and restart the witness. Other signs of a rollback cannot be overridden"},
			{
				Text: "as a last resort, recover without the missing witnesses. Do this only if they are permanently " +
					"lost. Stop all surviving witnesses, and run the recovery on just one of them. The data " +
					"of " + name + " may be outdated, so prefer a survivor that was not rolled back:",
				Host:    name,
				Command: "witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost NAME,NAME",
			},
		}
	case ImpairedWiped:
		return []api.Remedy{
			{
				Text: "check whether the witness's data disk is mounted. If it is not, mount it and restart the " +
					"witness. If the data is really lost, remove the witness:",
				Command: "witnessctl witness remove " + name + " --reason 'it has lost its Raft log'",
			},
			{
				Text: "after the removal, stop witnessd, and move its configuration and data directories aside. " +
					"On an appliance, do a factory reset instead. Then join the machine under a new name, and " +
					"restore custom settings such as DNS keys. To get the join instructions, run:",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedMovedOrCopied:
		return []api.Remedy{
			{Text: "decide which machine should run " + name + ", and shut down every other copy of that witness"},
			{
				Text: "if " + name + " still does not vote, confirm on the chosen machine that it now runs " +
					"this witness:",
				Host: name, Command: "witnessd confirm-move",
			},
		}
	case ImpairedDiverged:
		return []api.Remedy{
			{
				Text: "keep a copy of the witness's data directory for a bug report. " +
					"Test the machine's memory and disk. Then remove the witness:",
				Command: "witnessctl witness remove " + name + " --reason 'its state has diverged'",
			},
			{
				Text: "then join it again under a new name with an empty data directory " +
					"(docs/guides/replace-witness.md):",
				Command: "witnessctl witness invite",
			},
		}
	case ImpairedDisputed:
		return []api.Remedy{
			{Text: "start the witnesses that are down. " +
				"The witnesses then compare their data. " +
				"Each witness whose data matches the majority resumes automatically"},
			{Text: "if the missing witnesses are permanently lost, choose the witness whose data you trust. " +
				"Then recover from that witness (docs/guides/replace-witness.md)"},
		}
	case ImpairedSkippingEntry:
		return []api.Remedy{{Text: "run `witnessd skip-entry` on the other witnesses too, with the same --index and " +
			"--term. Then start those witnesses (docs/guides/replace-witness.md)"}}
	case ImpairedRefused:
		return []api.Remedy{{Text: "run this command, and follow the advice in its " +
			"output:", Host: name, Command: "witnessctl doctor"}}
	}
	return UnreachableWitnessSteps(name)
}
