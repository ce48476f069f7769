//go:build integration

package adoption

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	mariadbGuide  = "guides/mariadb.md"
	redisGuide    = "guides/redis.md"
	adoptHeading  = "### 2. Adopt the pair"
	statusHeading = "## Check the status"

	waitTimeout = 3 * time.Minute

	// packageInstalls counts the installation of quorate-agent on both hosts. The test copies the
	// package's files instead, because /usr is read-only.
	packageInstalls = 2
	maxCommands     = 8
)

var (
	addresses = map[string]string{
		"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "db1": "10.0.1.21", "db2": "10.0.2.21",
	}
	databaseHosts = []string{"db1", "db2"}
)

const watchdogUnit = `[Unit]
Before=witness-agent.service
[Service]
ExecStartPre=/bin/sh -c 'test -e /dev/fuse || mknod /dev/fuse c 10 229'
ExecStart=/usr/local/bin/labwatchdog /var/lib/watchdog
ExecStartPost=/bin/sh -c 'until mountpoint -q /dev/watchdog0; do sleep 0.1; done'
[Install]
WantedBy=multi-user.target
`

// site has three witnesses and two database hosts. The operator works on w1.
type site struct {
	t             *testing.T
	lab           *lab.Lab
	hosts         map[string]*lab.Host
	mounts        []string
	typedCommands []string // typedCommands lists the commands of the guides that the test has run.
}

// newSite boots five hosts with systemd, installs sshd and the agent on the two database hosts, and
// starts the witnesses. mounts are additional read-only mounts for the hosts, as SOURCE:TARGET.
func newSite(t *testing.T, mounts ...string) *site {
	s := &site{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}}
	programs := t.TempDir()
	s.mounts = append(mounts, programs+":/usr/local/bin")
	for _, program := range []string{"cmd/witnessd", "cmd/witnessctl", "cmd/witness-agent", "test/cmd/labwatchdog"} {
		lab.LocalHost(t).Run(t, "cp", lab.Build(t, program), programs)
	}
	for name, ip := range addresses {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, ip)
		s.bootHost(name)
	}
	t.Cleanup(s.saveLogs)
	s.runShell("w1", `mkdir -p -m 700 /root/.ssh && ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 &&
		echo StrictHostKeyChecking accept-new >/root/.ssh/config`)
	for _, name := range databaseHosts {
		s.installSSH(name)
		s.installAgent(name)
	}
	s.installWitnesses()
	return s
}

func (s *site) bootHost(name string) { s.hosts[name].BootSystemd(s.t, s.mounts...) }

func (s *site) writeFile(name, path, text string) {
	lab.WriteFile(s.t, s.hosts[name].RootDir(), path, text)
}

// installSSH starts sshd on the named host, and lets root on w1 log in with its key.
func (s *site) installSSH(name string) {
	s.runShell("w1", fmt.Sprintf("echo %s %s >>/etc/hosts", addresses[name], name))
	s.runShell(name, "mkdir -p /etc/ssh /run/sshd && mkdir -p -m 700 /root/.ssh && useradd --system sshd && "+
		"usermod -p '*' root && ssh-keygen -q -A")
	s.writeFile(name, "root/.ssh/authorized_keys", s.runShell("w1", "cat /root/.ssh/id_ed25519.pub"))
	s.writeFile(name, "etc/ssh/sshd_config", "UsePAM no\n")
	s.runShell(name, "systemd-run --unit sshd-here /usr/sbin/sshd -D")
}

// installAgent installs the agent's unit, and gives the host a hardware watchdog.
func (s *site) installAgent(name string) {
	h := s.hosts[name]
	unit := lab.ReadFile(s.t, lab.ModuleRoot(s.t), "image/package/witness-agent.service")
	s.writeFile(name, "etc/systemd/system/witness-agent.service",
		strings.ReplaceAll(unit, "/usr/sbin/", "/usr/local/bin/"))
	must.NoError(s.t, os.Link(h.AddWatchdog(s.t).Device, filepath.Join(h.RootDir(), "var/lib/watchdog")))
	s.writeFile(name, "etc/systemd/system/labwatchdog.service", watchdogUnit)
	s.runShell(name, "systemctl daemon-reload && systemctl enable --now labwatchdog")
}

var joinToken = regexp.MustCompile(`witnessctl join (\S+) --name`)

// installWitnesses runs the commands of the installation guide on w1, w2 and w3, and passes the
// printed join tokens on to the later commands.
func (s *site) installWitnesses() {
	var tokens [][]string
	for i, line := range lab.DocCommands(s.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		if i > 0 {
			line = strings.Replace(line, "TOKEN", tokens[i-1][1], 1)
		}
		s.typedCommands = append(s.typedCommands, line)
		tokens = append(tokens, joinToken.FindAllStringSubmatch(s.runShell(fmt.Sprint("w", i+1), line), -1)...)
	}
}

// addBMCs gives each database host a BMC, and has the host boot when that BMC powers it on.
func (s *site) addBMCs() map[string]*lab.BMC {
	bmcs := map[string]*lab.BMC{}
	for i, name := range databaseHosts {
		h := s.hosts[name]
		bmcHost := s.lab.AddRoutedHost(s.t, "bmc"+name, fmt.Sprintf("10.0.%d.121", i+1))
		bmcs[name] = bmcHost.ServeBMC(s.t, h, "-user", "fence", "-password", "secret-"+name)
		bmcs[name].ControlPower(s.t)
		h.OnBoot(s.t, time.Second, func() error {
			s.bootHost(name)
			return nil
		})
	}
	return bmcs
}

// tryShell runs a shell command in /root on the named host, and returns its standard output.
func (s *site) tryShell(name, line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*waitTimeout)
	defer cancel()
	command := lab.Command{Dir: "/", Argv: []string{"sh", "-c", "cd /root && " + line}}
	command.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}
	return s.hosts[name].Exec(ctx, command)
}

// runShell is like tryShell, but ends the test if the command fails.
func (s *site) runShell(name, line string) string {
	s.t.Helper()
	out, err := s.tryShell(name, line)
	if err != nil {
		s.t.Fatalf("%s# %s: %v\n%s", name, line, err, out)
	}
	return out
}

// guideCommand returns the only command below a heading of a guide.
func (s *site) guideCommand(guide, heading string) string {
	s.t.Helper()
	lines := lab.DocCommands(s.t, guide, heading)
	must.Equal(s.t, len(lines), 1, "commands below "+heading)
	return lines[0]
}

// runGuideCommand runs the command below a heading of a guide on a terminal of w1, and types the
// answers to its prompts. It counts the command, and returns its output.
func (s *site) runGuideCommand(guide, heading string, answers ...string) string {
	s.t.Helper()
	line := s.guideCommand(guide, heading)
	s.typedCommands = append(s.typedCommands, line)
	s.writeFile("w1", "root/answers", strings.Join(answers, "\n")+"\n")
	out := s.runShell("w1",
		fmt.Sprintf("script --quiet --return --command 'stty cols 500; %s' /dev/null <answers", line))
	s.t.Logf("w1# %s\n%s", line, out)
	return out
}

// expectFailure runs a command on w1, requires the given exit code and texts, and returns the
// output.
func (s *site) expectFailure(line string, code int, texts ...string) string {
	s.t.Helper()
	out, err := s.tryShell("w1", line+" 2>&1")
	s.t.Logf("w1# %s\n%s", line, out)
	must.Equal(s.t, lab.ExitCode(err), code, "as the exit code")
	must.NoError(s.t, lab.CheckContains(out, texts...))
	return out
}

// waitOutput waits until the output of a command on the named host matches a pattern.
func (s *site) waitOutput(name, line, pattern string) {
	s.t.Helper()
	lab.Wait(s.t, waitTimeout, name+"# "+line, func(context.Context) error {
		out, err := s.tryShell(name, line)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(fmt.Errorf("no %q in\n%s", pattern, out), err)
		}
		return nil
	})
}

// requireProtected runs the guide's final status check, and requires a protected cluster with db1
// as its primary. It fails the test if the guide took more than maxCommands commands.
func (s *site) requireProtected(guide, cluster string) {
	s.t.Helper()
	protected := cluster + ` *\| db1 .*\| protected `
	s.waitOutput("w1", s.guideCommand(guide, statusHeading), protected)
	s.runGuideCommand(guide, statusHeading)
	s.runShell("w1", "witnessctl status --strict")
	if count := len(s.typedCommands) + packageInstalls; count > maxCommands {
		s.t.Errorf("it took %d commands: two package installations, and\n%s",
			count, strings.Join(s.typedCommands, "\n"))
	}
}

// captureState returns a description of the state that a refusal or a rollback must leave
// unchanged. probe is a shell command that describes the database server.
func (s *site) captureState(probe string) string {
	const files = `find /etc/quorate /etc/systemd/system /etc/mysql /etc/redis /etc/valkey /var/lib/quorate-adopt.json \
		! -type d ! -name sentinel.conf -printf '%p %m %u %s\n' 2>/dev/null | sort; systemctl is-active witness-agent; `
	state := s.runShell("w1",
		"witnessctl config show | grep -v '^#'; witnessctl access list -o json | grep -c agent- || true")
	for _, name := range databaseHosts {
		state += s.runShell(name, files+probe)
	}
	return state
}

// saveLogs saves the journals of the database hosts and the witnesses' events to the test's log
// directory.
func (s *site) saveLogs() {
	for _, name := range databaseHosts {
		out, err := s.tryShell(name, "journalctl --no-pager")
		lab.WriteFile(s.t, s.lab.LogDir(), name+"-journal.log", fmt.Sprintln(out, err))
	}
	out, err := s.tryShell("w1", "witnessctl status; witnessctl events --since -200")
	lab.WriteFile(s.t, s.lab.LogDir(), "events.log", fmt.Sprintln(out, err))
}

// writer writes numbered rows to one server on one connection. It stops at its first failure.
type writer struct {
	acknowledged atomic.Int64
	stop         context.CancelFunc
	done         chan error
}

// startWriter calls write with the numbers 1, 2 and so on in the background. It returns after 100
// writes or the first failure.
func startWriter(t *testing.T, write func(row int64) error) *writer {
	ctx, stop := context.WithCancel(t.Context())
	w := &writer{stop: stop, done: make(chan error, 1)}
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			if err = write(w.acknowledged.Load() + 1); err == nil {
				w.acknowledged.Add(1)
			}
			time.Sleep(10 * time.Millisecond)
		}
		w.done <- err
	}()
	w.awaitWrites(t)
	return w
}

// awaitWrites waits until 100 more writes are acknowledged, or the writer has stopped.
func (w *writer) awaitWrites(t *testing.T) {
	t.Helper()
	target := w.acknowledged.Load() + 100
	lab.WaitFor(t, waitTimeout, "100 more writes", func() bool {
		return w.acknowledged.Load() >= target || len(w.done) > 0
	})
}

// stopAndCount stops the writer after 100 more writes. It requires that no write has failed, and
// returns the number of writes.
func (w *writer) stopAndCount(t *testing.T) int64 {
	t.Helper()
	w.awaitWrites(t)
	w.stop()
	if err := <-w.done; err != nil {
		t.Fatalf("write %d failed: %v", w.acknowledged.Load()+1, err)
	}
	t.Logf("%d writes, of which none failed", w.acknowledged.Load())
	return w.acknowledged.Load()
}

const agentDropInDir = "/run/systemd/system/witness-agent.service.d"

// breakAgent makes the start of a host's agent fail.
func (s *site) breakAgent(name string) {
	s.runShell(name, fmt.Sprintf(`mkdir -p %s && printf '[Service]\nExecStartPre=/bin/false\n' >%[1]s/broken.conf`,
		agentDropInDir))
}

func (s *site) repairAgent(name string) {
	s.runShell(name, "rm -r "+agentDropInDir+" && systemctl daemon-reload")
}

// failAfterLeaseAcquired makes the command adopt fail after db1 has acquired the lease, and
// requires a rollback.
func (s *site) failAfterLeaseAcquired(adopt string) {
	s.t.Helper()
	s.writeFile("w1", "root/late-ssh", `ssh "$@" || exit; case "$*" in *db1*start-agent)
		for i in $(seq 600); do witnessctl cluster list | grep -q '| protected' && break; sleep 0.2; done
		exit 1;; esac`)
	s.expectFailure(adopt+" --ssh 'sh late-ssh'", 1, "Stopping the agent on db2", "the changes were rolled back")
}
