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

// setup is machines with a real systemd, on which nothing runs at first, and the
// commands that somebody has typed there.
type setup struct {
	t        *testing.T
	lab      *lab.Lab
	hosts    map[string]*lab.Host
	programs string // folder with the plain programs, which each machine has in /usr/local/bin
	typed    []string
	tokens   []string // that `witnessctl init` has printed
	answers  string   // to what the next command asks
}

const setupBound = 90 * time.Second

func newSetup(t *testing.T, machines map[string]string) *setup {
	t.Helper()
	s := &setup{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}, programs: t.TempDir()}
	lab.LocalHost(t).Run(t, "cp", lab.Build(t, "cmd/witnessd"), lab.Build(t, "cmd/witnessctl"), s.programs)
	for name, ip := range machines {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, ip)
		s.boot(name)
	}
	return s
}

func (s *setup) boot(machine string) { s.hosts[machine].BootSystemd(s.t, s.programs+":/usr/local/bin") }

// try runs a line of shell on a machine.
func (s *setup) try(machine, line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Minute)
	defer cancel()
	return s.hosts[machine].Exec(ctx, lab.Command{Dir: "/", Argv: []string{"sh", "-c", line}, Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}})
}

// refuses fails the test unless a line fails with these words, and returns all of its words.
func (s *setup) refuses(machine, line, says string) string {
	s.t.Helper()
	_, err := s.try(machine, line)
	if err == nil || !strings.Contains(err.Error(), says) {
		s.t.Errorf("%s: %s: %v, want a refusal with %q", machine, line, err, says)
	}
	return fmt.Sprint(err)
}

// shows waits until what a line prints, however it ends, matches all patterns; a run of blanks counts as one.
func (s *setup) shows(machine, line string, patterns ...string) {
	s.t.Helper()
	lab.Wait(s.t, setupBound, machine+": "+line, func(context.Context) error { return s.matches(machine, line, patterns...) })
}

func (s *setup) matches(machine, line string, patterns ...string) error {
	out, err := s.try(machine, line)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(blanks.ReplaceAllString(out, " ")) {
			return errors.Join(fmt.Errorf("no %q in\n%s", pattern, out), err)
		}
	}
	return nil
}

var blanks = regexp.MustCompile(`[ \t]+`)

func (s *setup) exec(machine, line string) string {
	s.t.Helper()
	out, err := s.try(machine, line)
	if err != nil {
		s.t.Fatalf("%s: %s: %v\n%s", machine, line, err, out)
	}
	return out
}

var joinLine = regexp.MustCompile(`witnessctl join (\S+) --name`)

// types is somebody who types a command on a machine; it counts.
func (s *setup) types(machine, line string) string {
	s.t.Helper()
	if strings.Contains(line, "TOKEN") && len(s.tokens) > 0 {
		line = strings.Replace(line, "TOKEN", s.tokens[0], 1)
		s.tokens = s.tokens[1:]
	}
	run := line
	if s.answers != "" {
		run, s.answers = fmt.Sprintf("printf '%s' | %s", s.answers, line), ""
	}
	out := s.exec(machine, "cd /root && "+run)
	s.typed = append(s.typed, machine+"# "+line)
	s.t.Logf("%s# %s\n%s", machine, line, out)
	for _, m := range joinLine.FindAllStringSubmatch(out, -1) {
		s.tokens = append(s.tokens, m[1])
	}
	return out
}

// witnesses sets three witnesses up by the commands of docs/getting-started/install.md.
func (s *setup) witnesses() {
	s.t.Helper()
	for i, line := range lab.DocCommands(s.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		s.types(fmt.Sprintf("w%d", i+1), line)
	}
}

// TestThreeCommands sets three witnesses up on three machines with systemd by what
// docs/getting-started/install.md says, word by word, and nothing else.
func TestThreeCommands(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11"})
	s.witnesses()
	if len(s.typed) != 3 {
		t.Errorf("it took %d commands:\n%s", len(s.typed), strings.Join(s.typed, "\n"))
	}
	all := []string{`\| w1 .*\| yes .*\| yes `, `\| w2 .*\| yes .*\| yes `, `\| w3 .*\| yes .*\| yes `}
	for name := range s.hosts { // witnessctl works on each of them, at once
		if err := s.matches(name, "witnessctl status", all...); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	// A new installation is healthy. Advice, such as to synchronize the clock, is not a failure.
	for name := range s.hosts {
		lab.Wait(t, setupBound, name+": witnessctl doctor exits with 0", func(context.Context) error {
			out, err := s.try(name, "witnessctl doctor")
			if err != nil {
				return fmt.Errorf("%w\n%s", err, out)
			}
			return lab.CheckContains(out, "no problems found")
		})
	}

	// Whoever may use w2 is no admin by that.
	s.refuses("w2", "witnessctl witness invite", "allows only reading")

	// A machine that loses its power comes back as a witness, without a person.
	s.hosts["w3"].KillAll(t)
	s.boot("w3")
	s.shows("w3", "witnessctl status", all...)
}

// TestInitRefusesAnAddressOfOthers: what cannot work changes nothing.
func TestInitRefusesAnAddressOfOthers(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11"})
	s.refuses("w1", "witnessctl init --name w1 --address 10.0.1.99", "Its addresses are: 10.0.1.11")
	for _, name := range []string{"etc/quorate", "etc/systemd/system/witnessd.service", "root/.config/quorate"} {
		if _, err := os.Stat(filepath.Join(s.hosts["w1"].RootDir(), name)); err == nil {
			t.Errorf("%s was written", name)
		}
	}
}
