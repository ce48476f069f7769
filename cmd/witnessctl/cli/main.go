// Package cli implements witnessctl, the command-line client of the Quorate witnesses. It is a
// library package because witnessd also acts as witnessctl when it is invoked under that name, so
// the appliance contains their common code only once.
//
// The package makes no failover decisions, and uses only the HTTP API of the witnesses. Start with
// commands.go, which lists the commands of each feature. The files app*.go have the shared parts:
// the definition of a command, the client, the output formats and the exit codes. The name of every
// other file starts with its feature.
package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// ProgramName is the name of the program, which starts its error messages.
const ProgramName = "witnessctl"

var version = "dev"

// Main runs witnessctl with the arguments of the process and exits. v is the version to report.
// SIGINT and SIGTERM cancel the running command.
func Main(v string) {
	version = v
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// Run runs one command line and returns its exit code, such as [ExitOK]. args does not include the
// name of the program. Errors are printed to stderr.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{stdin: stdin, out: stdout, err: newEscapingWriter(stderr), log: stderr}
	root := newRoot(a)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.reportError(root.ExecuteContext(ctx))
}
