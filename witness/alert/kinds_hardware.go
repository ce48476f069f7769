package alert

// These are the IDs of the alert kinds for host hardware and contracts.
const (
	PowerDegraded    = "power-degraded"
	StorageDegraded  = "storage-degraded"
	ContractExpiring = "contract-expiring"
	ContractExpired  = "contract-expired"
)

// hardwareKinds lists the kinds of condition for the hardware of hosts and for contracts.
var hardwareKinds = []Kind{
	{
		ID:        PowerDegraded,
		Severity:  Warning,
		Escalates: true,
		Title:     "a host has a power supply problem",
		IfIgnored: "the failure of another power supply or power feed may stop the host",
		Impact: "The host is running, but it may stop if another power supply or power feed fails. The BMC would " +
			"then lose power too, so it could not confirm that the host is off, and fencing through it would fail.",
		LikelyCauses: "A power supply has failed or was removed, its cable is unplugged, or its power feed is down.",
		Clears:       "when the host's BMC reports that the problem is fixed",
		Steps: "Run `witnessctl hardware health HOST` to see which power supply is affected.\n" +
			"Check the cable and the power feed, and replace the power supply if it has failed.\n" +
			"If the host runs a primary and the repair will take a long time, switch over to another host.",
	},
	{
		ID:        StorageDegraded,
		Severity:  Warning,
		Escalates: true,
		Title:     "a host has a degraded volume, drive or storage controller",
		IfIgnored: "the failure of another drive may destroy the data on the host",
		Impact:    "The host may lose its data if another drive fails. Its storage may also be slower than usual.",
		LikelyCauses: "A drive or a controller has failed, or a drive reports that it is about to fail. " +
			"Alternatively, a volume is being rebuilt.",
		Clears: "when the host's BMC reports that the storage is repaired and rebuilt",
		Steps: "Run `witnessctl hardware health HOST` to see which parts are affected.\n" +
			"If the host runs a primary, consider a switchover to another host.\n" +
			"Replace the affected part, and wait until the volume has been rebuilt.",
	},
	{
		ID:        ContractExpiring,
		Topic:     "contract",
		Severity:  Warning,
		Title:     "a warranty, license or support contract ends soon",
		IfIgnored: "repairs may take longer after the contract has ended, or licensed features may stop working",
		Impact: "Nothing is affected yet. After the end date, the vendor may refuse repairs or support, and " +
			"licensed features may stop working.",
		LikelyCauses: "The contract's end date is approaching. Its `warn_before` setting (90 days by default) " +
			"determines how early this alert is raised.",
		Clears: "when you configure a later end date for the contract, or remove the contract from the " +
			"configuration",
		Steps: "Run `witnessctl hardware lifecycle` to see what the contract covers and what it costs.\n" +
			"Renew the contract. In the contract's configuration, set `ends` to the new end date, and then run " +
			"`witnessctl apply`.",
	},
	{
		ID:           ContractExpired,
		Topic:        "contract",
		Severity:     Warning,
		Weight:       WeightNotable,
		Title:        "a warranty, license or support contract has ended",
		IfIgnored:    "repairs may take longer, or licensed features may stop working",
		Impact:       "The vendor may refuse repairs or support, and licensed features may stop working.",
		LikelyCauses: "The contract was not renewed, or its new end date is not in the configuration.",
		Clears: "when you configure a later end date for the contract, or remove the contract from the " +
			"configuration",
		Steps: "Run `witnessctl hardware lifecycle` to see what the contract covers and what it costs.\n" +
			"If the contract was renewed, set `ends` in its configuration to the new end date, and run `witnessctl " +
			"apply`.\n" +
			"If you no longer need the contract, remove it from the configuration.",
	},
}
