package cli

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestMain lets the test binary act as witnessctl when a script invokes it under that name. A
// failed command prints its exit code after its errors.
func TestMain(m *testing.M) {
	testscript.Main(isolatedMain{m}, map[string]func(){ProgramName: func() {
		if code := Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr); code != ExitOK {
			fmt.Fprintf(os.Stderr, "[exit %d]\n", code)
			os.Exit(code)
		}
	}})
}

// isolatedMain runs the tests with an empty home directory and in UTC, so that the user's
// configuration and time zone have no effect.
type isolatedMain struct{ *testing.M }

func (m isolatedMain) Run() int {
	time.Local = time.UTC
	home, err := os.MkdirTemp("", "home")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(home)
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME"} {
		_ = os.Setenv(name, home)
	}
	return m.M.Run()
}

// TestScripts tests the commands that work on files and contact no witness. Each script runs in its
// own directory. The other commands are in TestTranscripts.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			// The command "mode OCTAL FILE..." checks the permissions of files.
			"mode": func(ts *testscript.TestScript, _ bool, args []string) {
				for _, file := range args[1:] {
					info, err := os.Stat(ts.MkAbs(file))
					if ts.Check(err); fmt.Sprintf("%o", info.Mode().Perm()) != args[0] {
						ts.Fatalf("%s has mode %o", file, info.Mode().Perm())
					}
				}
			},
		},
	})
}
