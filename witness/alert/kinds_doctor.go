package alert

// DoctorKinds lists the kinds of problem that a running witness cannot detect. Only the doctor
// command finds them, so no receiver is notified.
var DoctorKinds = []Kind{
	{
		ID:        "witness-reachability",
		Severity:  Warning,
		Title:     "a witness is unreachable from this client",
		IfIgnored: "witnessctl keeps working, and sends its commands to the other witnesses",
		Impact: "From this machine, witnessctl cannot reach one of the witnesses in its `--server` list. Commands " +
			"are sent to the other witnesses instead.",
		LikelyCauses: "The witness is stopped, the network blocks the connection, or the address is wrong.",
		Clears:       "when the witness responds",
		Steps: "Check that the witness is running, and that its address in `--server` is correct. " +
			"Also check that no firewall blocks the connection.",
	},
	{
		ID:           "witness-membership",
		Severity:     Warning,
		Title:        "a witness is not part of the witness cluster",
		IfIgnored:    "the witness keeps running, but does not vote on failovers or any other decision",
		Impact:       "The witness is running, but it does not count toward the quorum.",
		LikelyCauses: "The witness was removed, or has not been added yet.",
		Clears:       "when you add the witness to the witness cluster, or stop the witness",
		Steps: "If the witness was removed on purpose, stop it. If it should be part of the witness cluster, add it " +
			"with `witnessctl witness add`.",
	},
	{
		ID:        "state-consistency",
		Severity:  Critical,
		Title:     "two witnesses have different data",
		IfIgnored: "the witnesses may make different decisions",
		Impact: "The witnesses should have identical data, but they do not. " +
			"Failover decisions may therefore depend on which witness is the Raft leader.",
		LikelyCauses: "A witness has a faulty disk or faulty memory, or Quorate has a bug.",
		Clears:       "when all witnesses have the same data",
		Steps: "Save the logs of the witnesses that disagree, so that you can attach them to a bug report.\nStop the " +
			"witness whose data differs from that of the majority.\nReplace that witness. You can reuse its machine, " +
			"but not its name. See docs/guides/replace-witness.md.",
	},
	{
		ID:           "config",
		Severity:     Critical,
		Title:        "the configuration of a witness is invalid",
		IfIgnored:    "the witness cannot start",
		Impact:       "The witness cannot start.",
		LikelyCauses: "The witness's witnessd.yaml contains an error, or refers to a file that cannot be read.",
		Clears:       "when the configuration is valid",
		Steps:        "Correct witnessd.yaml. See docs/getting-started/install.md for an example.",
	},
	{
		ID:       "data-dir-permissions",
		Severity: Warning,
		Title:    "the data directory has the wrong owner or mode",
		IfIgnored: "other users may be able to read the witness's secret keys, or the witness may be " +
			"unable to start",
		Impact: "If other users can access the data directory, they may be able to read the witness's secret keys. " +
			"If the witness cannot access the directory, the witness cannot start.",
		LikelyCauses: "The data directory is not owned by the user that runs witnessd, or is accessible to other " +
			"users. Alternatively, the configured path is not a directory.",
		Clears: "when only the user that runs witnessd can access the data directory",
		Steps: "Make the data directory belong to the user that runs witnessd, " +
			"and remove access for all other users.",
	},
	{
		ID:           "secret-permissions",
		Severity:     Warning,
		Title:        "a secret file is accessible to other users",
		IfIgnored:    "the witness keeps running, and the secret stays exposed",
		Impact:       "Other users of the machine may be able to read a key or another secret.",
		LikelyCauses: "The permissions of the file are too broad.",
		Clears:       "when only the user that runs witnessd can access the file",
		Steps: "Change the mode of the file so that only the user that runs witnessd can read it.\n" +
			"If other users have access to the machine, replace the secret, because they may already have read it.",
	},
	{
		ID:        "disk-space",
		Severity:  Warning,
		Title:     "a witness is low on disk space",
		IfIgnored: "the witness stops counting toward the quorum when its disk is full",
		Impact: "When its disk is full, the witness cannot write its Raft log and no longer counts toward the " +
			"quorum.",
		LikelyCauses: "Less than 1 GB is free, because other files are filling the disk or the disk is too small.",
		Clears:       "when at least 1 GB is free",
		Steps:        "Delete unneeded files, or enlarge the disk.",
	},
	{
		ID:        "disk-writes",
		Severity:  Warning,
		Title:     "the disk of a witness is slow or not writable",
		IfIgnored: "slow disk writes delay failovers and all other decisions of the witnesses",
		Impact: "A slow disk delays failovers, because every decision must be written to disk. A witness that cannot " +
			"write at all does not count toward the quorum.",
		LikelyCauses: "The disk is slow, failing, or shared with another busy workload. The `doctor` command checks " +
			"the disk with a small test write and fsync.",
		Clears: "when a test write to the disk succeeds quickly enough",
		Steps:  "Move the data directory to a faster or dedicated disk.",
	},
	{
		ID:        "raft-log",
		Severity:  Critical,
		Title:     "the Raft log of a witness cannot be read",
		IfIgnored: "the witness cannot start, and the other witnesses continue without it",
		Impact:    "The witness cannot start, so it does not count toward the quorum.",
		LikelyCauses: "The data directory contains the data of a different witness. Alternatively, the Raft log or " +
			"the file that identifies the witness is damaged.",
		Clears: "when the Raft log can be read",
		Steps: "Run `witnessctl doctor`, and follow the steps in its error message. See also " +
			"docs/guides/replace-witness.md.",
	},
	{
		ID:           "ports",
		Severity:     Critical,
		Title:        "a witness cannot listen on one of its addresses",
		IfIgnored:    "the witness cannot start",
		Impact:       "The witness cannot start.",
		LikelyCauses: "Another program is using the port, or the address does not belong to this machine.",
		Clears:       "when the witness can listen on all of its addresses",
		Steps:        "Stop the program that is using the port, or configure another address in witnessd.yaml.",
	},
	{
		ID:        "dns-port",
		Severity:  Critical,
		Title:     "the DNS port of a witness does not respond",
		IfIgnored: "DNS resolvers have to query the other witnesses instead",
		Impact:    "Resolvers may get no DNS responses from this witness, and then have to query the other witnesses.",
		LikelyCauses: "A local firewall blocks the DNS port, or the witness's DNS server has a problem. The `doctor` " +
			"command tests the port with a DNS query from the witness's own machine.",
		Clears: "when the DNS port responds",
		Steps: "Check the firewall rules on the witness.\n" +
			"Check the log of the witness.",
	},
	{
		ID:        "peers",
		Severity:  Warning,
		Title:     "another witness is unreachable or has high latency",
		IfIgnored: "the Raft leader may change frequently",
		Impact: "If a witness is unreachable, the witness cluster is closer to losing its quorum. If the latency is " +
			"high, the Raft leader may change frequently.",
		LikelyCauses: "The other witness is stopped, or a firewall blocks its peer port (for Raft traffic). " +
			"Alternatively, the network latency is too high for the Raft heartbeat interval (`timing.heartbeat`).",
		Clears: "when the other witness responds quickly enough on its peer port",
		Steps: "Start the other witness, or open its peer port in the firewall.\n" +
			"If the latency is high, raise `timing.heartbeat` in witnessd.yaml.",
	},
	{
		ID:        "clock",
		Severity:  Warning,
		Title:     "the clock of a witness is not synchronized",
		IfIgnored: "certificate checks, signatures and timestamps may be wrong, but failover is not affected",
		Impact: "The clock may drift, so certificate checks, signatures and timestamps may be wrong. Failover " +
			"decisions are not affected.",
		LikelyCauses: "The kernel reports that no time service is synchronizing the clock.",
		Clears:       "when the clock is synchronized",
		Steps:        "Install chrony, or enable systemd-timesyncd.",
	},
}
