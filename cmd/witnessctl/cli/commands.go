package cli

// commands has a row for each first word of a command line.
func commands(a *app) []command {
	return []command{
		a.initCommand(), a.joinCommand(), a.certCommand(),
		a.auditCommand(), a.epochCommand(),
		a.statusCommand(), a.wordsCommand(), a.doctorCommand(), a.watchCommand(), a.clusterCommand(), a.switchoverCommand(), a.planCommand(), a.executionCommand(), a.fenceCommand(), a.dnsCommand(), a.eventsCommand(),
		a.validateCommand(), a.applyCommand(), a.configCommand(), a.secretsCommand(), a.memberCommand(), a.backupCommand(), a.qnetdCommand(), completionCommand(),
		a.applianceCommand(), a.upgradeCommand(), a.consoleCommand(), a.accessCommand(), a.tokenCommand(), a.breakGlassCommand(),
		a.drillCommand(), a.reportCommand(), a.alertCommand(), a.checkCommand(), a.baselineCommand(), a.mapCommand(),
	}
}
