// Package files embeds the systemd unit and the setup script of the distribution packages. If the
// plain binaries are installed instead of a package, `witnessctl init` and `witnessctl join` use
// these files to do the same setup.
package files

import _ "embed"

// SystemdUnit is the systemd service of the witness. It expects the program in /usr/bin.
//
//go:embed witnessd.service
var SystemdUnit string

// CreateUserScript is a shell script that creates the user and the directories of the service. It
// is safe to run repeatedly.
//
//go:embed postinst
var CreateUserScript string
