package cli

import "github.com/spf13/cobra"

// init makes the help list commands in the order of their definition, so that the everyday commands
// come first.
func init() { cobra.EnableCommandSorting = false }

// commandGroup is a section of the top-level help.
type commandGroup struct {
	id, title string
	commands  []command
}

// commandGroups returns the top-level commands in the groups in which the help lists them.
func commandGroups(a *app) []commandGroup {
	return []commandGroup{
		{"everyday", "Everyday commands:", []command{
			a.statusCommand(), a.clusterCommand(), a.switchoverCommand(), a.failoverCommand(), a.fenceCommand(),
			a.eventsCommand(), a.alertCommand(), a.doctorCommand(), a.explainCommand(),
		}},
		{"setup", "Setup and configuration:", []command{
			a.initCommand(), a.joinCommand(), a.applyCommand(), a.configCommand(), a.changeCommand(), a.dnsCommand(),
		}},
		{"recovery", "Disaster recovery:", []command{
			a.serviceCommand(), a.whatIfCommand(),
			a.planCommand(), a.executionCommand(), a.drillCommand(), a.reportCommand(),
		}},
		{"monitoring", "Monitoring:", []command{
			a.checkCommand(), a.routingCommand(), a.riskCommand(), a.hardwareCommand(), a.topologyCommand(),
			a.qnetdCommand(),
		}},
		{
			"witnesses",
			"Witness administration:",
			[]command{a.witnessCommand(), a.backupCommand(), a.applianceCommand()},
		},
		{"security", "Security:", []command{
			a.accessCommand(), a.certCommand(), a.secretsCommand(), a.auditCommand(), a.epochCommand(),
		}},
		{otherGroup, "Other commands:", []command{a.versionCommand(), a.supportBundleCommand(), completionCommand()}},
	}
}

const otherGroup = "other"
