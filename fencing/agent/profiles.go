package agent

import (
	"strings"

	"github.com/quorate/quorate/fencing"
)

// riskLevel rates the risk that a fence agent reports a power-off that did not happen, despite the
// checks in this package.
type riskLevel string

const (
	// riskLow means that the agent reads the device on every call, and no false success is known.
	riskLow riskLevel = "low"
	// riskMedium means that the agent is known to be wrong in cases that the settings can avoid.
	riskMedium riskLevel = "medium"
	// riskHigh means that the agent's status may be off for a machine that can still run,
	// and that no setting prevents this.
	riskHigh       riskLevel = "high"
	riskUnassessed riskLevel = "unassessed" // riskUnassessed means that the agent has not been reviewed.
)

// agentProfile records the known behavior of a fence agent. The sources are fence-agents 4.12.1 as
// shipped by Debian, and upstream commit 0804740.
type agentProfile struct {
	// evidence is the default for Config.OffEvidence.
	evidence   fencing.EvidenceKind
	risk       riskLevel
	riskReason string // riskReason explains a risk other than riskLow to the operator.
	// requiredOption names an option without which the agent may switch the wrong machine.
	requiredOption string
	// parallel is set for connectionless devices, on which several plugs can safely be handled at
	// once.
	parallel bool
	// needsListCheck is set if the agent reports a nonexistent plug as off, which was observed in a
	// test run. An "off" status then counts only if the agent's list action shows the plug.
	needsListCheck bool
	// restrictedOptions may only have the value "onoff". Other values make a power-off
	// unverifiable.
	restrictedOptions []string
	// unsupportedReason is set if the agent cannot confirm a power-off at all, and explains why.
	unsupportedReason string
}

var (
	outletProfile = agentProfile{evidence: fencing.EvidenceFeedsOff, risk: riskLow}
	snmpProfile   = agentProfile{
		evidence: fencing.EvidenceFeedsOff, risk: riskMedium, parallel: true, needsListCheck: true,
		riskReason: "This fence agent switches only the first plug in a list. Quorate works around that by running " +
			"it once per plug",
	}
	bladeProfile = agentProfile{
		evidence: fencing.EvidenceObservedOff, risk: riskMedium, parallel: true, needsListCheck: true,
		riskReason: "This agent treats every response other than \"on\" as \"off\". It even reports a nonexistent " +
			"blade as off, so Quorate also checks that the blade exists",
	}
	machineProfile = agentProfile{evidence: fencing.EvidenceObservedOff, risk: riskLow}
	ipmiProfile    = agentProfile{
		evidence: fencing.EvidenceObservedOff, risk: riskMedium, restrictedOptions: []string{"method"},
		riskReason: "No action is needed, because Quorate does not allow the affected option, method=cycle. With " +
			"that option, the agent could not confirm a power-off",
	}
	cloudProfile = agentProfile{
		evidence: fencing.EvidenceObservedOff, risk: riskMedium,
		riskReason: "This agent relies on the cloud API, and stopping an instance can take minutes. " +
			"Set the timeouts as docs/guides/fence-agents.md describes",
	}
	vmwareProfile = agentProfile{
		evidence: fencing.EvidenceObservedOff, risk: riskHigh,
		riskReason: "This agent reports a suspended VM as off, although the VM can resume. " +
			"Use the vsphere driver instead",
	}
	fabricProfile = agentProfile{unsupportedReason: "it only cuts off access to storage and leaves the host running"}
)

// knownAgents holds the profiles of the assessed agents. Other agents can be used, with a warning.
var knownAgents = map[string]agentProfile{
	"fence_redfish": {
		evidence: fencing.EvidenceObservedOff, risk: riskMedium, requiredOption: "systems_uri",
		riskReason: "If the BMC manages several systems, this agent picks the last one in the list. " +
			"If the BMC does not respond, " +
			"the agent hangs until Quorate kills it. Use the redfish driver instead",
	},
	"fence_apc_snmp":       snmpProfile,
	"fence_eaton_snmp":     snmpProfile,
	"fence_tripplite_snmp": snmpProfile,
	"fence_ipdu":           snmpProfile,
	"fence_emerson":        snmpProfile,
	"fence_ibmblade":       bladeProfile,
	"fence_intelmodular":   bladeProfile,
	"fence_apc":            outletProfile,
	"fence_wti":            outletProfile,
	"fence_raritan":        outletProfile,
	"fence_raritan_px3":    outletProfile,
	"fence_netio":          outletProfile,
	"fence_cyberpower_ssh": outletProfile,
	"fence_eps":            outletProfile,
	"fence_lindypdu":       outletProfile,
	"fence_powerman":       outletProfile,
	"fence_ipmilan":        ipmiProfile,
	"fence_ipmilanplus":    ipmiProfile,
	"fence_idrac":          ipmiProfile,
	"fence_ilo3":           ipmiProfile,
	"fence_ilo4":           ipmiProfile,
	"fence_ilo5":           ipmiProfile,
	"fence_imm":            ipmiProfile,
	"fence_ilo":            machineProfile,
	"fence_ilo_ssh":        machineProfile,
	"fence_drac5":          machineProfile,
	"fence_cisco_ucs":      machineProfile,
	"fence_hpblade":        machineProfile,
	"fence_pve":            machineProfile,
	"fence_vmware_rest":    vmwareProfile,
	"fence_vmware_soap":    vmwareProfile,
	"fence_xenapi":         machineProfile,
	"fence_rhevm":          machineProfile,
	"fence_lpar":           machineProfile,
	"fence_zvmip":          machineProfile,
	"fence_bladecenter":    machineProfile,
	"fence_aws":            cloudProfile,
	"fence_azure_arm":      cloudProfile,
	"fence_gce":            cloudProfile,
	"fence_openstack":      cloudProfile,
	"fence_ibm_vpc":        cloudProfile,
	"fence_aliyun":         cloudProfile,
	"fence_virsh": {
		evidence: fencing.EvidenceObservedOff, risk: riskHigh,
		riskReason: "This fence agent can report a running guest as off. This happens if the guest has migrated to " +
			"another host, or if the agent does not recognize the response. Use the libvirt driver instead",
	},
	"fence_dummy": {
		evidence: fencing.EvidenceObservedOff, risk: riskHigh,
		riskReason: "This agent only writes \"off\" to a file and reads it back. Use it only for testing",
	},
	"fence_scsi":      fabricProfile,
	"fence_mpath":     fabricProfile,
	"fence_brocade":   fabricProfile,
	"fence_ifmib":     fabricProfile,
	"fence_cisco_mds": fabricProfile,
	"fence_sanbox2":   fabricProfile,
	"fence_evacuate":  {unsupportedReason: "it moves virtual machines and does not power anything off"},
	"fence_compute":   {unsupportedReason: "it moves virtual machines and does not power anything off"},
	"fence_heuristics_ping": {
		unsupportedReason: "it only decides which node may fence and does not power anything off",
	},
	"fence_legacy": {
		unsupportedReason: "its options could be used to run any program on the witness",
	},
	"fence_kdump": {unsupportedReason: "it only waits for a crash dump and does not power anything off"},
	"fence_ack_manual": {
		unsupportedReason: "it does not power anything off. " +
			"Use the driver `manual`, and confirm each power-off with `witnessctl fence confirm-off`",
	},
	"fence_sbd": {
		unsupportedReason: "it only writes a request to a shared disk and cannot confirm a power-off. For " +
			"self-fencing, use the driver `watchdog`",
	},
	"fence_watchdog": {
		unsupportedReason: "it does not power anything off. For self-fencing, use the driver `watchdog`",
	},
}

// lookupProfile returns the profile of the named agent, or a default profile with riskUnassessed if
// the agent is unknown. The profile provides the agent's default settings, and determines whether
// the agent is rejected as unsupported.
func lookupProfile(name string) agentProfile {
	if t, ok := knownAgents[name]; ok {
		return t
	}
	return agentProfile{
		evidence: fencing.EvidenceObservedOff,
		risk:     riskUnassessed,
		riskReason: "It might report a power-off that did not happen. Power the host off and on manually, and check " +
			"that the agent reports each state correctly",
	}
}

// isSecretOption reports whether the name of an option suggests that its value is a secret, which
// must be masked in the agent's output.
func isSecretOption(name string) bool {
	name = strings.ToLower(name)
	for _, word := range []string{"pass", "secret", "token", "key", "community", "priv", "credential"} {
		if strings.Contains(name, word) {
			return true
		}
	}
	return false
}
