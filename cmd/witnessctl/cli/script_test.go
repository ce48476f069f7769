package cli

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestMain is witnessctl too, when a script calls it so. That ends its errors with its exit code.
func TestMain(m *testing.M) {
	testscript.Main(awayFromHome{m}, map[string]func(){ProgramName: func() {
		if code := Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr); code != ExitOK {
			fmt.Fprintf(os.Stderr, "[exit %d]\n", code)
			os.Exit(code)
		}
	}})
}

// awayFromHome runs the tests without the configuration and the time zone of whoever runs them.
type awayFromHome struct{ *testing.M }

func (m awayFromHome) Run() int {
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

// TestScripts has the commands that work on files and ask no witness, each script in a folder of its own.
// Those that ask one are in TestTranscripts.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{Dir: "testdata/script", Cmds: map[string]func(*testscript.TestScript, bool, []string){
		// mode OCTAL FILE...
		"mode": func(ts *testscript.TestScript, _ bool, args []string) {
			for _, file := range args[1:] {
				info, err := os.Stat(ts.MkAbs(file))
				if ts.Check(err); fmt.Sprintf("%o", info.Mode().Perm()) != args[0] {
					ts.Fatalf("%s has mode %o", file, info.Mode().Perm())
				}
			}
		},
	}})
}
