// Package cli is the program witnessctl: it asks and commands the witnesses of
// Quorate. It is a package because witnessd is also witnessctl when it is called so:
// the appliance then carries the code that both have in common once.
//
// It makes no decisions, and uses only the HTTP API of the witnesses. Start with commands.go, which lists
// the commands of each feature. The files app*.go have the shared parts: the definition of a command, the
// client, the output formats and the exit codes. The name of every other file starts with its feature.
package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// ProgramName is what the program is called.
const ProgramName = "witnessctl"

var version = "dev"

// Main runs the program and does not return.
func Main(v string) {
	version = v
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// Run runs one command line and returns its exit code; see the Exit constants.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{stdin: stdin, out: stdout, err: shown(stderr)}
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.exit(root.ExecuteContext(ctx))
}
