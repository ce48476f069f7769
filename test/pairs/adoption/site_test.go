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

	bound = 3 * time.Minute

	// packageInstalls counts the installation of quorate-agent on both hosts. The test copies the
	// package's files instead, because /usr is read-only.
	packageInstalls = 2
	maxCommands     = 8
)

var (
	addresses = map[string]string{
		"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "db1": "10.0.1.21", "db2": "10.0.2.21",
	}
	databases = []string{"db1", "db2"}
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
	t      *testing.T
	lab    *lab.Lab
	hosts  map[string]*lab.Host
	mounts []string
	typed  []string // The commands of the guides.
}

// newSite accepts more read-only mounts for the hosts, as SOURCE:TARGET.
func newSite(t *testing.T, mounts ...string) *site {
	s := &site{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}}
	programs := t.TempDir()
	s.mounts = append(mounts, programs+":/usr/local/bin")
	for _, program := range []string{"cmd/witnessd", "cmd/witnessctl", "cmd/witness-agent", "test/cmd/labwatchdog"} {
		lab.LocalHost(t).Run(t, "cp", lab.Build(t, program), programs)
	}
	for name, ip := range addresses {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, ip)
		s.boot(name)
	}
	t.Cleanup(s.saveLogs)
	s.run("w1", `mkdir -p -m 700 /root/.ssh && ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 &&
		echo StrictHostKeyChecking accept-new >/root/.ssh/config`)
	for _, name := range databases {
		s.installSSH(name)
		s.installAgent(name)
	}
	s.installWitnesses()
	return s
}

func (s *site) boot(name string) { s.hosts[name].BootSystemd(s.t, s.mounts...) }

func (s *site) write(name, path, text string) {
	lab.WriteFile(s.t, s.hosts[name].RootDir(), path, text)
}

func (s *site) installSSH(name string) {
	s.run("w1", fmt.Sprintf("echo %s %s >>/etc/hosts", addresses[name], name))
	s.run(name, "mkdir -p /etc/ssh /run/sshd && mkdir -p -m 700 /root/.ssh && useradd --system sshd && "+
		"usermod -p '*' root && ssh-keygen -q -A")
	s.write(name, "root/.ssh/authorized_keys", s.run("w1", "cat /root/.ssh/id_ed25519.pub"))
	s.write(name, "etc/ssh/sshd_config", "UsePAM no\n")
	s.run(name, "systemd-run --unit sshd-here /usr/sbin/sshd -D")
}

// installAgent installs the agent's unit, and gives the host a hardware watchdog.
func (s *site) installAgent(name string) {
	h := s.hosts[name]
	unit := lab.ReadFile(s.t, lab.ModuleRoot(s.t), "image/package/witness-agent.service")
	s.write(name, "etc/systemd/system/witness-agent.service", strings.ReplaceAll(unit, "/usr/sbin/", "/usr/local/bin/"))
	must.NoError(s.t, os.Link(h.AddWatchdog(s.t).Device, filepath.Join(h.RootDir(), "var/lib/watchdog")))
	s.write(name, "etc/systemd/system/labwatchdog.service", watchdogUnit)
	s.run(name, "systemctl daemon-reload && systemctl enable --now labwatchdog")
}

var joinToken = regexp.MustCompile(`witnessctl join (\S+) --name`)

func (s *site) installWitnesses() {
	var tokens [][]string
	for i, line := range lab.DocCommands(s.t, "getting-started/install.md", "### 2. Start the three witnesses") {
		if i > 0 {
			line = strings.Replace(line, "TOKEN", tokens[i-1][1], 1)
		}
		s.typed = append(s.typed, line)
		tokens = append(tokens, joinToken.FindAllStringSubmatch(s.run(fmt.Sprint("w", i+1), line), -1)...)
	}
}

// addBMCs gives each database host a BMC, and has the host boot when that BMC powers it on.
func (s *site) addBMCs() map[string]*lab.BMC {
	bmcs := map[string]*lab.BMC{}
	for i, name := range databases {
		h := s.hosts[name]
		bmcHost := s.lab.AddRoutedHost(s.t, "bmc"+name, fmt.Sprintf("10.0.%d.121", i+1))
		bmcs[name] = bmcHost.ServeBMC(s.t, h, "-user", "fence", "-password", "secret-"+name)
		bmcs[name].ControlPower(s.t)
		h.OnBoot(s.t, time.Second, func() error {
			s.boot(name)
			return nil
		})
	}
	return bmcs
}

// try runs a line of shell on a host, and returns its standard output.
func (s *site) try(name, line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*bound)
	defer cancel()
	command := lab.Command{Dir: "/", Argv: []string{"sh", "-c", "cd /root && " + line}}
	command.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}
	return s.hosts[name].Exec(ctx, command)
}

func (s *site) run(name, line string) string {
	s.t.Helper()
	out, err := s.try(name, line)
	if err != nil {
		s.t.Fatalf("%s# %s: %v\n%s", name, line, err, out)
	}
	return out
}

// command returns the only command below a heading of a guide.
func (s *site) command(guide, heading string) string {
	s.t.Helper()
	lines := lab.DocCommands(s.t, guide, heading)
	must.Equal(s.t, len(lines), 1, "commands below "+heading)
	return lines[0]
}

// follow runs a command of the guide on a terminal of w1, types the answers, and counts the command.
func (s *site) follow(guide, heading string, answers ...string) string {
	s.t.Helper()
	line := s.command(guide, heading)
	s.typed = append(s.typed, line)
	s.write("w1", "root/answers", strings.Join(answers, "\n")+"\n")
	out := s.run("w1", fmt.Sprintf("script --quiet --return --command 'stty cols 500; %s' /dev/null <answers", line))
	s.t.Logf("w1# %s\n%s", line, out)
	return out
}

// fails runs a command on w1, and requires an exit code and some texts in the output.
func (s *site) fails(line string, code int, texts ...string) string {
	s.t.Helper()
	out, err := s.try("w1", line+" 2>&1")
	s.t.Logf("w1# %s\n%s", line, out)
	must.Equal(s.t, lab.ExitCode(err), code, "as the exit code")
	must.NoError(s.t, lab.CheckContains(out, texts...))
	return out
}

// await waits until the output of a command matches a pattern.
func (s *site) await(name, line, pattern string) {
	s.t.Helper()
	lab.Wait(s.t, bound, name+"# "+line, func(context.Context) error {
		out, err := s.try(name, line)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(fmt.Errorf("no %q in\n%s", pattern, out), err)
		}
		return nil
	})
}

// requireProtected ends the guide, and checks the number of its commands.
func (s *site) requireProtected(guide, cluster string) {
	s.t.Helper()
	protected := cluster + ` *\| db1 .*\| protected `
	s.await("w1", s.command(guide, statusHeading), protected)
	s.follow(guide, statusHeading)
	s.run("w1", "witnessctl status --strict")
	if count := len(s.typed) + packageInstalls; count > maxCommands {
		s.t.Errorf("it took %d commands: two package installations, and\n%s", count, strings.Join(s.typed, "\n"))
	}
}

// snapshot describes the state that a refusal or a rollback must leave unchanged. The probe is a
// line of shell that describes the server.
func (s *site) snapshot(probe string) string {
	const files = `find /etc/quorate /etc/systemd/system /etc/mysql /etc/redis /etc/valkey /var/lib/quorate-adopt.json \
		! -type d ! -name sentinel.conf -printf '%p %m %u %s\n' 2>/dev/null | sort; systemctl is-active witness-agent; `
	state := s.run("w1", "witnessctl config show | grep -v '^#'; witnessctl access list -o json | grep -c agent- || true")
	for _, name := range databases {
		state += s.run(name, files+probe)
	}
	return state
}

func (s *site) saveLogs() {
	for _, name := range databases {
		out, err := s.try(name, "journalctl --no-pager")
		lab.WriteFile(s.t, s.lab.LogDir(), name+"-journal.log", fmt.Sprintln(out, err))
	}
	out, err := s.try("w1", "witnessctl status; witnessctl events --since -200")
	lab.WriteFile(s.t, s.lab.LogDir(), "events.log", fmt.Sprintln(out, err))
}

// writer writes numbered rows to one server on one connection. It stops at its first failure.
type writer struct {
	acknowledged atomic.Int64
	stop         context.CancelFunc
	done         chan error
}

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

func (w *writer) awaitWrites(t *testing.T) {
	t.Helper()
	target := w.acknowledged.Load() + 100
	lab.WaitFor(t, bound, "100 more writes", func() bool { return w.acknowledged.Load() >= target || len(w.done) > 0 })
}

// finish requires that no write has failed, and returns the number of writes.
func (w *writer) finish(t *testing.T) int64 {
	t.Helper()
	w.awaitWrites(t)
	w.stop()
	if err := <-w.done; err != nil {
		t.Fatalf("write %d failed: %v", w.acknowledged.Load()+1, err)
	}
	t.Logf("%d writes, of which none failed", w.acknowledged.Load())
	return w.acknowledged.Load()
}

const brokenAgent = "/run/systemd/system/witness-agent.service.d"

// breakAgent makes the start of a host's agent fail.
func (s *site) breakAgent(name string) {
	s.run(name, fmt.Sprintf(`mkdir -p %s && printf '[Service]\nExecStartPre=/bin/false\n' >%[1]s/broken.conf`,
		brokenAgent))
}

func (s *site) repairAgent(name string) {
	s.run(name, "rm -r "+brokenAgent+" && systemctl daemon-reload")
}

// failLate makes an adoption fail after db1 has acquired the lease, and requires a rollback.
func (s *site) failLate(adopt string) {
	s.t.Helper()
	s.write("w1", "root/late-ssh", `ssh "$@" || exit; case "$*" in *db1*start-agent)
		for i in $(seq 600); do witnessctl cluster list | grep -q '| protected' && break; sleep 0.2; done
		exit 1;; esac`)
	s.fails(adopt+" --ssh 'sh late-ssh'", 1, "Stopping the agent on db2", "the changes were rolled back")
}
