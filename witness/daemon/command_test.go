package daemon_test

import (
	"github.com/quorate/quorate/witness/daemon"

	"github.com/quorate/quorate/cmd/witnessd/command"
)

// Package command imports daemon, so only an external test file can import it here.
func init() { daemon.NewCommand = command.New }
