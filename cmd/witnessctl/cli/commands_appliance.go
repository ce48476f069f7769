//go:build appliance

package cli

import "github.com/spf13/cobra"

// On an appliance nobody can log in.
func commands(a *app) []*cobra.Command { return machineCommands(a) }
