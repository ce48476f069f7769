//go:build integration

package security

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// waitTimeout is the longest time that any operation may take on a busy machine.
const waitTimeout = 60 * time.Second

// fixture is a test environment whose witnesses are set up with witnessctl, as a user would do.
type fixture struct {
	t             *testing.T
	lab           *lab.Lab
	hosts         map[string]*lab.Host
	running       map[string]*lab.Process
	daemonPath    string
	ctlPath       string
	untrustedHost *lab.Host
}

// newFixture creates the three machines of docs/getting-started/install.md, and the untrusted
// machine x. It starts no witness.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	r := &fixture{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}, running: map[string]*lab.Process{}}
	r.daemonPath = lab.Build(t, "cmd/witnessd")
	r.ctlPath = lab.Build(t, "cmd/witnessctl")
	for name, ip := range map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "x": "10.0.9.66"} {
		r.hosts[name] = r.lab.AddRoutedHost(t, name, ip)
	}
	r.untrustedHost = r.hosts["x"]
	return r
}

// configDir returns the directory that stands for /etc/quorate on a machine. Each machine needs its
// own, because all machines of the test environment share one file system.
func (r *fixture) configDir(machine string) string {
	return filepath.Join(r.lab.DataDir(), machine, "etc")
}

// clientEnv returns the environment that gives witnessctl a separate configuration on each machine.
func (r *fixture) clientEnv(machine string) []string {
	return []string{"XDG_CONFIG_HOME=" + filepath.Join(r.lab.DataDir(), machine, "home")}
}

// tryCommand runs a witnessctl command line on a machine, in the form that
// docs/getting-started/install.md uses. It adds the machine's directories to `init` and `join`.
func (r *fixture) tryCommand(machine, line string) (string, error) {
	words := strings.Fields(line)
	program := map[string]string{"witnessctl": r.ctlPath}[words[0]]
	if program == "" {
		r.t.Fatalf("%s: no such program", line)
	}
	argv := append([]string{program}, words[1:]...)
	if words[1] == "init" || words[1] == "join" {
		argv = append(argv, "--dir", r.configDir(machine), "--data", filepath.Join(r.lab.DataDir(), machine, "data"))
	}
	return r.hosts[machine].Exec(r.t.Context(), lab.Command{Argv: argv, Env: r.clientEnv(machine)})
}

// runCommand is like tryCommand, but an error ends the test.
func (r *fixture) runCommand(machine, line string) string {
	r.t.Helper()
	out, err := r.tryCommand(machine, line)
	if err != nil {
		r.t.Fatalf("%s: %s: %v", machine, line, err)
	}
	return out
}

// startWitness starts witnessd on a machine, as its supervisor would.
func (r *fixture) startWitness(machine string) {
	r.t.Helper()
	r.running[machine] = r.hosts[machine].MustStart(r.t, lab.Command{
		Argv: []string{r.daemonPath, "--config", filepath.Join(r.configDir(machine), "witnessd.yaml")},
	})
}

// stopWitness stops witnessd gracefully.
func (r *fixture) stopWitness(machine string) { r.running[machine].Stop(r.t) }

// eventually waits until check returns nil, and ends the test after waitTimeout.
func (r *fixture) eventually(what string, check func() error) {
	r.t.Helper()
	lab.Wait(r.t, waitTimeout, what, func(context.Context) error { return check() })
}

// runJSON runs a command line with -o json, and decodes its output.
func runJSON[T any](r *fixture, machine, line string) (T, error) {
	var out T
	text, err := r.tryCommand(machine, line+" -o json")
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}

// waitForVoters waits until there is a leader and the live voters are exactly the named witnesses.
// The names must be sorted.
func (r *fixture) waitForVoters(names ...string) {
	r.t.Helper()
	r.eventually(fmt.Sprintf("the votes of %v", names), func() error {
		s, err := runJSON[adminapi.StatusBody](r, "w1", "witnessctl status")
		if err != nil {
			return err
		}
		var got []string
		for _, m := range s.Witnesses {
			if m.Voter && m.Alive {
				got = append(got, m.Name)
			}
		}
		slices.Sort(got)
		if s.Leader == "" || !slices.Equal(got, names) {
			return fmt.Errorf("%v vote, %q leads", got, s.Leader)
		}
		return nil
	})
}

// setUp creates three witnesses with the commands of docs/getting-started/install.md, adding flags
// to `init`. There is no systemd here, so setUp starts each witness itself.
func (r *fixture) setUp(flags string) {
	r.t.Helper()
	for i, line := range lab.DocCommands(r.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		machine := fmt.Sprintf("w%d", i+1)
		if i == 0 {
			line += flags
		} else {
			line = strings.Replace(line, "TOKEN", r.createInvitation(""), 1)
		}
		r.runCommand(machine, line)
		r.startWitness(machine)
		if i == 0 {
			r.waitForVoters("w1")
		}
	}
	r.waitForVoters("w1", "w2", "w3")
}

// createInvitation returns a token with which a new witness can join. It retries, because no
// invitation can be issued until the CA is in the replicated state.
func (r *fixture) createInvitation(flags string) string {
	r.t.Helper()
	var got api.InviteResult
	r.eventually("an invitation", func() (err error) {
		got, err = runJSON[api.InviteResult](r, "w1", "witnessctl witness invite"+flags)
		return err
	})
	return got.Token
}

// openIdentity loads the certificate and the key of the witness on a machine.
func (r *fixture) openIdentity(machine string) *pki.Identity {
	r.t.Helper()
	id := must.Get(pki.OpenIdentity(pki.NodeFiles(filepath.Join(r.configDir(machine), "identity"))))(r.t)
	return id
}

// checkErrorContains returns nil if err is an error whose message contains text.
func checkErrorContains(err error, text string) error {
	if err == nil {
		return errors.New("it was let in")
	}
	return lab.CheckContains(err.Error(), text)
}
