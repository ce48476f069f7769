//go:build integration

package onboarding

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// setup is a set of machines with a real systemd, on which no service runs at first. It records the
// commands that the simulated user types.
type setup struct {
	t             *testing.T
	lab           *lab.Lab
	hosts         map[string]*lab.Host
	binDir        string // binDir holds the programs, and is mounted at /usr/local/bin on each machine.
	typedCommands []string
	joinTokens    []string // joinTokens are the unused tokens that `witnessctl init` has printed.
	nextStdin     string   // nextStdin answers the prompts of the next typed command.
}

const setupTimeout = 90 * time.Second

// newSetup creates and boots the machines, which are given as a map from name to IP address.
func newSetup(t *testing.T, machines map[string]string) *setup {
	t.Helper()
	s := &setup{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}, binDir: t.TempDir()}
	lab.LocalHost(t).Run(t, "cp", lab.Build(t, "cmd/witnessd"), lab.Build(t, "cmd/witnessctl"), s.binDir)
	for name, ip := range machines {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, ip)
		s.bootMachine(name)
	}
	return s
}

func (s *setup) bootMachine(machine string) {
	s.hosts[machine].BootSystemd(s.t, s.binDir+":/usr/local/bin")
}

// tryShell runs a shell command on a machine, and returns its output and error.
func (s *setup) tryShell(machine, line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Minute)
	defer cancel()
	return s.hosts[machine].Exec(ctx, lab.Command{
		Dir:  "/",
		Argv: []string{"sh", "-c", line},
		Env:  []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"},
	})
}

// expectFailure fails the test unless a shell command fails with an error that contains wantText.
// It returns the full error text.
func (s *setup) expectFailure(machine, line, wantText string) string {
	s.t.Helper()
	_, err := s.tryShell(machine, line)
	if err == nil || !strings.Contains(err.Error(), wantText) {
		s.t.Errorf("%s: %s: %v, want a refusal with %q", machine, line, err, wantText)
	}
	return fmt.Sprint(err)
}

// waitOutput waits until [setup.checkOutput] succeeds for a shell command.
func (s *setup) waitOutput(machine, line string, patterns ...string) {
	s.t.Helper()
	lab.Wait(s.t, setupTimeout, machine+": "+line, func(context.Context) error {
		return s.checkOutput(machine, line, patterns...)
	})
}

// checkOutput runs a shell command, and returns an error unless its output matches all patterns.
// The exit code is ignored, and consecutive blanks count as one space.
func (s *setup) checkOutput(machine, line string, patterns ...string) error {
	out, err := s.tryShell(machine, line)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(blanks.ReplaceAllString(out, " ")) {
			return errors.Join(fmt.Errorf("no %q in\n%s", pattern, out), err)
		}
	}
	return nil
}

var blanks = regexp.MustCompile(`[ \t]+`)

// runShell runs a shell command on a machine and returns its output. It ends the test if the
// command fails.
func (s *setup) runShell(machine, line string) string {
	s.t.Helper()
	out, err := s.tryShell(machine, line)
	if err != nil {
		s.t.Fatalf("%s: %s: %v\n%s", machine, line, err, out)
	}
	return out
}

var joinLine = regexp.MustCompile(`witnessctl join (\S+) --name`)

// typeCommand runs a command as the user would type it, and records it so that tests can count the
// commands. It replaces TOKEN with the next join token, pipes nextStdin into the command, and saves
// any join tokens in the output.
func (s *setup) typeCommand(machine, line string) string {
	s.t.Helper()
	if strings.Contains(line, "TOKEN") && len(s.joinTokens) > 0 {
		line = strings.Replace(line, "TOKEN", s.joinTokens[0], 1)
		s.joinTokens = s.joinTokens[1:]
	}
	run := line
	if s.nextStdin != "" {
		run = fmt.Sprintf("printf '%s' | %s", s.nextStdin, line)
		s.nextStdin = ""
	}
	out := s.runShell(machine, "cd /root && "+run)
	s.typedCommands = append(s.typedCommands, machine+"# "+line)
	s.t.Logf("%s# %s\n%s", machine, line, out)
	for _, m := range joinLine.FindAllStringSubmatch(out, -1) {
		s.joinTokens = append(s.joinTokens, m[1])
	}
	return out
}

// installWitnesses sets up three witnesses with the commands of docs/getting-started/install.md.
func (s *setup) installWitnesses() {
	s.t.Helper()
	for i, line := range lab.DocCommands(s.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		s.typeCommand(fmt.Sprintf("w%d", i+1), line)
	}
}

// TestWitnessSetupInThreeCommands sets up three witnesses on three machines with systemd, using
// only the verbatim commands of docs/getting-started/install.md.
func TestWitnessSetupInThreeCommands(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11"})
	s.installWitnesses()
	if len(s.typedCommands) != 3 {
		t.Errorf("it took %d commands:\n%s", len(s.typedCommands), strings.Join(s.typedCommands, "\n"))
	}
	all := []string{`\| w1 .*\| yes .*\| yes `, `\| w2 .*\| yes .*\| yes `, `\| w3 .*\| yes .*\| yes `}
	for name := range s.hosts { // The witnessctl command must work on each machine immediately.
		if err := s.checkOutput(name, "witnessctl status", all...); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	// A new installation is healthy. Advice, such as to synchronize the clock, is not a failure.
	for name := range s.hosts {
		lab.Wait(t, setupTimeout, name+": witnessctl doctor exits with 0", func(context.Context) error {
			out, err := s.tryShell(name, "witnessctl doctor")
			if err != nil {
				return fmt.Errorf("%w\n%s", err, out)
			}
			return lab.CheckContains(out, "no problems found")
		})
	}

	// Access to the machine w2 does not make a user an administrator.
	s.expectFailure("w2", "witnessctl witness invite", "allows only reading")

	// After a power loss, a witness comes back without an operator.
	s.hosts["w3"].KillAll(t)
	s.bootMachine("w3")
	s.waitOutput("w3", "witnessctl status", all...)
}

// TestInitRefusesNonLocalAddress checks that `witnessctl init` writes no files if the given
// address does not belong to the machine.
func TestInitRefusesNonLocalAddress(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11"})
	s.expectFailure("w1", "witnessctl init --name w1 --address 10.0.1.99", "Its addresses are: 10.0.1.11")
	for _, name := range []string{"etc/quorate", "etc/systemd/system/witnessd.service", "root/.config/quorate"} {
		if _, err := os.Stat(filepath.Join(s.hosts["w1"].RootDir(), name)); err == nil {
			t.Errorf("%s was written", name)
		}
	}
}
