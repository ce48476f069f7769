//go:build !appliance

package cli

import "github.com/spf13/cobra"

func commands(a *app) []*cobra.Command {
	return []*cobra.Command{
		initCommand(a), joinCommand(a), certCommand(a),
		auditCommand(a), epochCommand(a),
		statusCommand(a), wordsCommand(a), doctorCommand(a), watchCommand(a), clusterCommand(a), switchoverCommand(a), fenceCommand(a), dnsCommand(a), eventsCommand(a),
		validateCommand(a), applyCommand(a), configCommand(a), secretsCommand(a), memberCommand(a), backupCommand(a), qnetdCommand(a), qdeviceCommand(a), completionCommand(),
		applianceCommand(a), upgradeCommand(a), consoleCommand(a), accessCommand(a), tokenCommand(a), breakGlassCommand(a),
	}
}
