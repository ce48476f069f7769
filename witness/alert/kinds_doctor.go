package alert

// DoctorsKinds are those that no running witness can see. Only the doctor finds them, so nobody is told.
var DoctorsKinds = []Kind{
	{
		ID:       "witness-reachability",
		Severity: Warning,
		Title:    "a witness is unreachable from this client",
		Next:     "witnessctl uses the other witnesses",
		Means: "witnessctl cannot reach one of the witnesses in its `--server` list from this machine. It " +
			"uses the other witnesses instead.",
		Causes: "The witness is stopped, the network blocks the connection, or the address is wrong.",
		Ends:   "when the witness responds",
		Do:     "Start the witness, or correct `--server`.",
	},
	{
		ID:       "witness-membership",
		Severity: Warning,
		Title:    "a witness is not part of the witness cluster",
		Next:     "the witness does not take part in any decision",
		Means:    "The witness is running, but it does not count toward the quorum.",
		Causes:   "The witness was removed, or has not been added yet.",
		Ends:     "when the witness is added or stopped",
		Do: "If the witness was removed on purpose, stop it. If it should be part of the witness cluster, add it " +
			"with `witnessctl witness add`.",
	},
	{
		ID:       "state-consistency",
		Severity: Critical,
		Title:    "two witnesses have different states",
		Next:     "the witnesses may make different decisions",
		Means: "Failover decisions may depend on which witness is the Raft leader, because the witnesses have " +
			"computed different states from the same Raft log.",
		Causes: "A witness has a faulty disk or faulty memory, or Quorate has a bug.",
		Ends:   "when all witnesses have the same state",
		Do: "Keep the logs of the witnesses that disagree, for a bug report.\n" +
			"Stop the witness whose state differs from the state of the other witnesses.\n" +
			"Add the stopped witness's machine to the witness cluster again, under a new witness name.",
	},
	{
		ID:       "config",
		Severity: Critical,
		Title:    "the configuration of a witness is invalid",
		Next:     "the witness cannot start",
		Means:    "The witness cannot start.",
		Causes:   "The witness's witnessd.yaml contains an error, or refers to a file that cannot be read.",
		Ends:     "when the configuration is valid",
		Do:       "Correct witnessd.yaml. See docs/getting-started/install.md for an example.",
	},
	{
		ID:       "data-dir-permissions",
		Severity: Warning,
		Title:    "the data directory has the wrong owner or mode",
		Next:     "other users may be able to read the witness's keys, or the witness cannot start",
		Means:    "Other users may be able to read the witness's keys, or the witness cannot start.",
		Causes:   "The path is not a directory, belongs to another user, or is accessible to other users.",
		Ends:     "when only the user that runs witnessd can access the data directory",
		Do:       "Make the data directory belong to the user that runs witnessd, and remove access for all other users.",
	},
	{
		ID:       "secret-permissions",
		Severity: Warning,
		Title:    "a secret file is accessible to other users",
		Next:     "the witness keeps running, and the secret stays exposed",
		Means:    "Other users of the machine may be able to read a key or another secret.",
		Causes:   "The permissions of the file are too broad.",
		Ends:     "when only the user that runs witnessd can access the file",
		Do: "Change the mode of the file so that only the user that runs witnessd can read it.\n" +
			"If other users have access to the machine, replace the secret.",
	},
	{
		ID:       "disk-space",
		Severity: Warning,
		Title:    "a witness is low on disk space",
		Next:     "the witness stops counting toward the quorum when its disk is full",
		Means: "When its disk is full, the witness cannot write its Raft log and no longer counts toward the " +
			"quorum.",
		Causes: "Less than 1 GB is free, because other files are filling the disk or the disk is too small.",
		Ends:   "when at least 1 GB is free",
		Do:     "Delete unneeded files, or enlarge the disk.",
	},
	{
		ID:       "disk-writes",
		Severity: Warning,
		Title:    "the disk of a witness is slow or not writable",
		Next:     "slow disk writes delay every decision",
		Means: "A slow disk delays failovers, because every decision must be written to disk. A witness that cannot " +
			"write at all does not count toward the quorum.",
		Causes: "The disk is slow, failing, or shared with another busy workload. The `doctor` command detects this " +
			"with a small test write and fsync.",
		Ends: "when a test write to the disk succeeds quickly enough",
		Do:   "Move the data directory to a faster or dedicated disk.",
	},
	{
		ID:       "raft-log",
		Severity: Critical,
		Title:    "the Raft log of a witness cannot be read",
		Next:     "the witness cannot start, and the other witnesses continue without it",
		Means:    "The witness cannot start, so it does not count toward the quorum.",
		Causes:   "The data directory belongs to another witness, or contains a damaged Raft log or identity file.",
		Ends:     "when the Raft log can be read",
		Do: "Run `witnessctl doctor`, and follow the steps in its error message. See also " +
			"docs/guides/replace-witness.md.",
	},
	{
		ID:       "ports",
		Severity: Critical,
		Title:    "a witness cannot listen on one of its addresses",
		Next:     "the witness cannot start",
		Means:    "The witness cannot start.",
		Causes:   "Another program is using the port, or the address does not belong to this machine.",
		Ends:     "when the witness can listen on all of its addresses",
		Do:       "Stop the other program, or configure another address in witnessd.yaml.",
	},
	{
		ID:       "dns-port",
		Severity: Critical,
		Title:    "the DNS port of a witness does not respond",
		Next:     "resolvers query the other witnesses",
		Means:    "Resolvers may get no DNS responses from this witness, and then have to query the other witnesses.",
		Causes: "A local firewall blocks the DNS port, or the witness's DNS server has a problem. The `doctor` " +
			"command tests the port with a DNS query from the witness's own machine.",
		Ends: "when the DNS port responds",
		Do: "Check the firewall rules on the witness.\n" +
			"Check the log of the witness.",
	},
	{
		ID:       "peers",
		Severity: Warning,
		Title:    "another witness is unreachable or has high latency",
		Next:     "the Raft leader may change frequently",
		Means:    "The quorum may be at risk, or the Raft leader may change frequently.",
		Causes: "The other witness is stopped, its peer port is blocked, or the round-trip time is high compared " +
			"with the Raft heartbeat.",
		Ends: "when the other witness responds quickly enough on its peer port",
		Do: "Start the other witness, or open its peer port in the firewall.\n" +
			"If the latency is high, raise `timing.heartbeat` in witnessd.yaml.",
	},
	{
		ID:       "clock",
		Severity: Warning,
		Title:    "the clock of a witness is not synchronized",
		Next:     "certificate checks, signatures and timestamps may be wrong, but failover is not affected",
		Means: "The clock may drift, so certificate checks, signatures and timestamps may be wrong. Failover " +
			"decisions are not affected.",
		Causes: "The kernel reports that no time service is synchronizing the clock.",
		Ends:   "when the clock is synchronized",
		Do:     "Install chrony, or enable systemd-timesyncd.",
	},
}
