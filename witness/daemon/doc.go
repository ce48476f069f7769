// Package daemon reads the configuration of a witness and runs it.
//
// Start reading at [Run]. It creates the components in components.go, connects them, and starts the
// workers that run.go lists. The package makes no decisions and contains no worker loops.
package daemon
