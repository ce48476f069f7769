package alert

// DoctorsKinds are those that no running witness can see. Only the doctor finds them, so nobody is told.
var DoctorsKinds = []Kind{
	{
		ID: "reach", Severity: Warning, Title: "a witness does not answer this client", Next: "the others are asked",
		Means: "A witness that `--server` names is not reached from here, or gives no status.",
		Ends:  "when that is mended", Do: "Start it, or correct `--server`.",
	},
	{
		ID: "member", Severity: Warning, Title: "a witness is no member", Next: "it takes part in nothing",
		Means: "It runs, and the others do not count it as one of them.",
		Ends:  "when that is mended", Do: "Stop it if it was removed, else `witnessctl member add`.",
	},
	{
		ID: "state", Severity: Critical, Title: "two witnesses hold different states", Next: "they may decide differently",
		Means: "They have applied the same log and differ: a fault of a disk, of memory, or of ours.",
		Ends:  "when that is mended", Do: "Keep the logs of both, stop the one that differs from the third, and let it join under a new name.",
	},
	{
		ID: "config", Severity: Critical, Title: "the configuration of a witness is wrong", Next: "it does not start",
		Means: "Its witnessd.yaml has a fault, or names a file that cannot be read.",
		Ends:  "when that is mended", Do: "Correct the file; docs/install.md shows one.",
	},
	{
		ID: "data-owner", Severity: Warning, Title: "the data directory has the wrong owner or mode", Next: "others can reach its keys, or the witness does not start",
		Means: "It has to be a directory that only the witness can enter.",
		Ends:  "when that is mended", Do: "Correct its path, owner and mode.",
	},
	{
		ID: "secret-files", Severity: Warning, Title: "others can read a secret", Next: "the witness runs all the same",
		Means: "A file with a key is open to more than the witness.",
		Ends:  "when that is mended", Do: "Correct its mode, and replace the secret if others use the machine.",
	},
	{
		ID: "data-space", Severity: Warning, Title: "the disk has little room", Next: "a witness whose disk is full takes part in nothing",
		Means: "Less than 1 GB is free for the log.",
		Ends:  "when that is mended", Do: "Remove what nobody needs.",
	},
	{
		ID: "data-write", Severity: Warning, Title: "the disk is slow, or takes no writes", Next: "every decision waits for it",
		Means: "A small synced write fails, or is slow beside the heartbeat.",
		Ends:  "when that is mended", Do: "Use a disk that syncs faster, or one that nobody else uses.",
	},
	{
		ID: "log", Severity: Critical, Title: "the log of a witness cannot be read", Next: "it does not start; the others decide without it",
		Means: "Its identity or an entry of its log is damaged, or is that of another.",
		Ends:  "when that is mended", Do: "Do what the error says.",
	},
	{
		ID: "ports", Severity: Critical, Title: "a witness cannot listen", Next: "it does not start",
		Means: "An address is taken by another program, or is not one of this machine.",
		Ends:  "when that is mended", Do: "Stop the other program, or choose another address.",
	},
	{
		ID: "answers", Severity: Critical, Title: "the DNS port does not answer", Next: "resolvers ask the other witnesses",
		Means: "The witness runs, and gives no answer on its own machine.",
		Ends:  "when that is mended", Do: "Look for a firewall there, and at its log.",
	},
	{
		ID: "peers", Severity: Warning, Title: "another witness is not reached, or far", Next: "the lead may change often",
		Means: "Its peer port does not answer from this machine, or the way there is long beside the heartbeat.",
		Ends:  "when that is mended", Do: "Start it or open the way; raise `timing.heartbeat` for a long way.",
	},
	{
		ID: "clock", Severity: Warning, Title: "nothing keeps the clock right", Next: "certificates, signatures and records may be wrong; decisions are not",
		Means: "The kernel knows of no time service.",
		Ends:  "when that is mended", Do: "Install chrony, or switch systemd-timesyncd on.",
	},
}
