// Package files is what the packages bring for systemd, for those who install the
// plain programs: `witnessctl init` and `witnessctl join` do then what the package
// would have done.
package files

import _ "embed"

// SystemdUnit is the service of the witness, with its program in /usr/bin.
//
//go:embed witnessd.service
var SystemdUnit string

// CreateUserScript is a shell script that makes the user of the service and its folders. It
// may run again.
//
//go:embed postinst
var CreateUserScript string
