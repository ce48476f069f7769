package agent

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// risk is how far an agent's word can be trusted beyond what this package makes up for.
type risk string

const (
	low        risk = "low"        // reads the device at every call; no false success is known
	medium     risk = "medium"     // known to be wrong in cases that the settings can avoid
	high       risk = "high"       // its status may come from elsewhere than the device
	unassessed risk = "unassessed" // nobody has looked at it
)

// trait is what is known about an agent. Sources: fence-agents 4.12.1 as Debian ships it, and its HEAD 0804740; "ran" where
// it was seen in a run.
type trait struct {
	proves   fencing.EvidenceKind
	risk     risk
	why      string   // for the operator, where risk is not low
	demand   string   // an option without which it may switch another machine
	parallel bool     // a connectionless device: several plugs at once do no harm
	lists    bool     // calls what the device does not have off: its list has to name the plug (ran)
	forbid   []string // options that make its success unverifiable
	useless  string   // it proves nothing about power: why
}

var (
	outlet = trait{proves: fencing.EvidenceFeedsOff, risk: low}
	snmp   = trait{
		proves: fencing.EvidenceFeedsOff, risk: medium, parallel: true, lists: true,
		why: "When it is given several plugs, this agent switches only the first but reports success for all. " +
			"Quorate therefore runs the agent once per plug",
	}
	blades = trait{
		proves: fencing.EvidenceObservedOff, risk: medium, parallel: true, lists: true,
		why: "This agent reports \"off\" for every response except \"on\", even if the blade does not exist. " +
			"Quorate therefore also checks that the enclosure lists the blade",
	}
	machine = trait{proves: fencing.EvidenceObservedOff, risk: low}
	ipmi    = trait{
		proves: fencing.EvidenceObservedOff, risk: medium, forbid: []string{"method"},
		why: "This agent cannot verify a power cycle, so Quorate does not allow its option method=cycle",
	}
	cloud = trait{
		proves: fencing.EvidenceObservedOff, risk: medium,
		why: "This agent relies on the cloud API, and stopping an instance can take minutes. Increase `attempt_timeout` to allow for that",
	}
	fabric = trait{useless: "it only cuts off access to storage and leaves the host running"}
)

// known names the agents that were assessed. Others can be used, with a warning.
var known = map[string]trait{
	"fence_redfish": {
		proves: fencing.EvidenceObservedOff, risk: medium, demand: "systems_uri",
		why: "If the BMC manages several systems, this agent picks the last one in the list. If the BMC does not respond, " +
			"the agent hangs until Quorate kills it. Use the redfish driver instead",
	},
	"fence_apc_snmp": snmp, "fence_eaton_snmp": snmp, "fence_tripplite_snmp": snmp, "fence_ipdu": snmp, "fence_emerson": snmp,
	"fence_ibmblade": blades, "fence_intelmodular": blades,
	"fence_apc": outlet, "fence_wti": outlet, "fence_raritan": outlet, "fence_raritan_px3": outlet, "fence_netio": outlet,
	"fence_cyberpower_ssh": outlet, "fence_eps": outlet, "fence_lindypdu": outlet, "fence_powerman": outlet,
	"fence_ipmilan": ipmi, "fence_ipmilanplus": ipmi, "fence_idrac": ipmi, "fence_ilo3": ipmi, "fence_ilo4": ipmi, "fence_ilo5": ipmi,
	"fence_imm": ipmi,
	"fence_ilo": machine, "fence_ilo_ssh": machine, "fence_drac5": machine, "fence_cisco_ucs": machine, "fence_hpblade": machine,
	"fence_virsh": machine, "fence_pve": machine, "fence_vmware_rest": machine, "fence_vmware_soap": machine, "fence_xenapi": machine,
	"fence_rhevm": machine, "fence_lpar": machine, "fence_zvmip": machine, "fence_bladecenter": machine,
	"fence_aws": cloud, "fence_azure_arm": cloud, "fence_gce": cloud, "fence_openstack": cloud, "fence_ibm_vpc": cloud, "fence_aliyun": cloud,
	"fence_dummy": {
		proves: fencing.EvidenceObservedOff, risk: high,
		why: "This agent only writes \"off\" to a file and reads it back. Use it only for testing",
	},
	"fence_scsi": fabric, "fence_mpath": fabric, "fence_brocade": fabric, "fence_ifmib": fabric, "fence_cisco_mds": fabric, "fence_sanbox2": fabric,
	"fence_evacuate":        {useless: "it moves virtual machines and does not power anything off"},
	"fence_compute":         {useless: "it moves virtual machines and does not power anything off"},
	"fence_heuristics_ping": {useless: "it only decides which node may fence and does not power anything off"},
	"fence_kdump":           {useless: "it only waits for a crash dump and does not power anything off"},
	"fence_ack_manual":      {useless: "it does not power anything off. Use the driver `manual`, and confirm each power-off with `witnessctl fence confirm-off`"},
	"fence_sbd":             {useless: "it only writes a request to a shared disk. For self-fencing, use the driver `watchdog`"},
	"fence_watchdog":        {useless: "it does not power anything off. For self-fencing, use the driver `watchdog`"},
}

// traitOf is what is known about an agent, by its name.
func traitOf(name string) trait {
	if t, ok := known[name]; ok {
		return t
	}
	return trait{proves: fencing.EvidenceObservedOff, risk: unassessed, why: "This agent has not been assessed for Quorate. " +
		"Power the host off and on manually, and check that the agent reports each state correctly"}
}

// reserved are options that are set here, or that would undo what is promised: a delay, a log file with the password in it,
// a script to run, a way to fence that cannot be verified.
var reserved = map[string]string{
	"action": "Quorate sets this option itself", "option": "Quorate sets this option itself", "plug": "Use the setting `plug` instead", "port": "Use the setting `plug` instead",
	"nodename": "Quorate sets this option itself", "delay": "Fencing must not be delayed after the witnesses have decided to fence", "debug": "The debug file would contain the password",
	"debug_file": "The debug file would contain the password", "verbose": "The output would contain the password", "verbose_level": "The output would contain the password",
	"password_script": "Device settings are not allowed to run programs", "passwd_script": "Device settings are not allowed to run programs",
	"snmp_priv_passwd_script": "Device settings are not allowed to run programs",
	"help":                    "The fence agent would only print text and exit", "version": "The fence agent would only print text and exit", "quiet": "Quorate needs the output of the fence agent to record the result of a power-off",
}

// checkOptions notes what is wrong with the options for this agent.
func (t trait) checkOptions(faults *options.Errors, options map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		value := options[name]
		if why := reserved[name]; why != "" {
			faults.Add("option.%s is not allowed. %s", name, why)
		}
		if slices.Contains(t.forbid, name) && value != "onoff" {
			faults.Add("option.%s=%s is not allowed because Quorate could not confirm the power-off. Remove the option", name, value)
		}
		if strings.ContainsAny(value, "\r\n\x00") {
			faults.Add("option.%s must be a single line. The fence agent would read further lines as additional options", name)
		}
		if name == "" || strings.ContainsAny(name, " \t=#\r\n\x00") {
			faults.Add("option.%q is not a valid option name", name)
		}
	}
}

// secret reports whether an option's value must not be seen. What is not known to be harmless by its name counts as one.
func secret(name string) bool {
	name = strings.ToLower(name)
	for _, word := range []string{"pass", "secret", "token", "key", "community", "priv", "credential"} {
		if strings.Contains(name, word) {
			return true
		}
	}
	return false
}
