package cli

import "github.com/spf13/cobra"

// The help lists commands in the order of their definition, so that the everyday commands come first.
func init() { cobra.EnableCommandSorting = false }

// commandGroup is a section of the top-level help.
type commandGroup struct {
	id, title string
	commands  []command
}

// commands returns the top-level commands.
func commands(a *app) []commandGroup {
	return []commandGroup{
		{"everyday", "Everyday commands:", []command{
			a.statusCommand(), a.clusterCommand(), a.switchoverCommand(), a.failoverCommand(), a.fenceCommand(),
			a.eventsCommand(), a.alertCommand(), a.doctorCommand(), a.wordsCommand(),
		}},
		{"setup", "Setup and configuration:", []command{
			a.initCommand(), a.joinCommand(), a.applyCommand(), a.configCommand(), a.dnsCommand(),
		}},
		{"recovery", "Disaster recovery:", []command{
			a.planCommand(), a.executionCommand(), a.drillCommand(), a.reportCommand(),
		}},
		{"monitoring", "Monitoring:", []command{a.checkCommand(), a.mapCommand(), a.qnetdCommand()}},
		{"witnesses", "Witness administration:", []command{a.memberCommand(), a.backupCommand(), a.applianceCommand()}},
		{"security", "Security:", []command{
			a.accessCommand(), a.certCommand(), a.secretsCommand(), a.auditCommand(), a.epochCommand(),
		}},
		{otherGroup, "Other commands:", []command{a.versionCommand(), completionCommand()}},
	}
}

const otherGroup = "other"
