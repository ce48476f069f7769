//go:build appliance

package cli

// On an appliance nobody can log in.
func commands(a *app) []command { return machineCommands(a) }
