// Package cli is the program witnessctl: it asks and commands the witnesses of
// Quorate. It is a package because witnessd is also witnessctl when it is called so:
// the appliance then carries the code that both have in common once.
//
// It decides nothing and knows the witnesses by their HTTP API alone. Start reading at app_command.go, which says what
// a row is, and at commands.go, which names the table of each subject; app_client.go makes the calls, app_output.go prints
// their answers, and app_exit.go turns every failure into a sentence and an exit code.
package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// Name is what the program is called.
const Name = "witnessctl"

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
