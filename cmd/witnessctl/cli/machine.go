package cli

import "github.com/spf13/cobra"

// machineCommands are those that the first process of an appliance calls, and its set-up
// page. The linker leaves out all others there.
func machineCommands(a *app) []*cobra.Command {
	return []*cobra.Command{initCommand(a), joinCommand(a), consoleCommand(a)}
}
