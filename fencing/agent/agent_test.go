package agent_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
)

const password = fencetest.PasswordPrefix + "/of the=agent"

func TestMain(m *testing.M) { fencetest.Main(m, 16) }

// writeAgentScript writes a fence agent named fence_test with the given shell code and returns its
// directory. The code finds the options in variables such as $action, and the directory for state
// files in $dir.
func writeAgentScript(t *testing.T, body string) string {
	t.Helper()
	dir := t.TempDir()
	text := `#!/bin/sh
dir=` + dir + `
while IFS='=' read -r name value; do
	case $name in
	action) action=$value ;;
	plug) plug=$value ;;
	password) password=$value ;;
	esac
done
echo "$action $plug" >>"$dir/calls"
` + body
	// A process that another test forks during the write would inherit the open file, and a file
	// that is open for writing cannot be executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	must.NoError(t, os.WriteFile(filepath.Join(dir, "fence_test"), []byte(text), 0o755))
	return dir
}

// workingAgent is the code of a correct fence agent that keeps the state of each plug in a file.
const workingAgent = `
state=$(cat "$dir/state$plug" 2>/dev/null || echo on)
case $action in
status) echo "Status: $state"; [ "$state" = on ] && exit 0; exit 2 ;;
off | on) echo $action >"$dir/state$plug"; exit 0 ;;
metadata) echo '<resource-agent name="fence_test"><parameters><parameter name="password"/></parameters></resource-agent>'; exit 0 ;;
esac
exit 1
`

// openDevice creates a device. The agent defaults to fence_test, and the options to the test
// password.
func openDevice(t *testing.T, c agent.Config) *agent.Device {
	t.Helper()
	c.Agent = cmp.Or(c.Agent, "fence_test")
	if c.Options == nil {
		c.Options = map[string]string{"password": password}
	}
	return fencetest.Open(t, agent.New, c)
}

// newConfig returns a configuration with long timeouts, because shell scripts are slow on a loaded
// machine.
func newConfig(dir string, plugs ...string) agent.Config {
	return agent.Config{Dir: dir, Plugs: plugs, StatusTimeout: 30 * time.Second, AttemptTimeout: time.Minute}
}

func longTimeoutConfig(dir string) agent.Config { return newConfig(dir) }

// shortTimeoutConfig returns a configuration for agents that never confirm the power-off.
func shortTimeoutConfig(dir string) agent.Config {
	return agent.Config{
		Dir:            dir,
		StatusTimeout:  10 * time.Second,
		CallTimeout:    time.Second,
		AttemptTimeout: 8 * time.Second,
	}
}

// TestOff checks the fencing outcome for agents that work, fail, hang or report a false success.
func TestOff(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		script  string
		config  func(dir string) agent.Config
		outcome fencing.Outcome
		reason  string
		state   string // state is the expected state of the only plug afterward.
	}{
		"honest": {script: workingAgent, config: longTimeoutConfig, outcome: fencing.Confirmed, state: "off"},
		"two plugs": {
			script:  workingAgent,
			config:  func(dir string) agent.Config { return newConfig(dir, "3", "5") },
			outcome: fencing.Confirmed,
		},
		"fails but acts": {
			script: strings.Replace(workingAgent, `>"$dir/state$plug"; exit 0`, `>"$dir/state$plug"; exit 1`, 1),
			config: longTimeoutConfig, outcome: fencing.Confirmed, state: "off",
		},
		"off already, and sends nothing": {
			script: strings.Replace(
				strings.Replace(workingAgent, "off | on)", `off) echo "Success: Already OFF"; exit 0 ;;
on)`, 1), "|| echo on", "|| echo off", 1,
			),
			config: longTimeoutConfig, outcome: fencing.Confirmed, reason: "for 1s after the command",
		},
		"reports success and does nothing": {
			script: strings.Replace(workingAgent, `echo $action >"$dir/state$plug"`, `echo Success: Powered OFF`, 1),
			config: shortTimeoutConfig, outcome: fencing.Unknown, reason: "last state: on",
		},
		"not reached": {
			script:  `echo "Unable to connect/login to fencing device"; exit 1`,
			config:  shortTimeoutConfig,
			outcome: fencing.Refused,
			reason:  "Unable to connect",
		},
		"odd exit code": {
			script:  `exit 7`,
			config:  shortTimeoutConfig,
			outcome: fencing.Unknown,
			reason:  "exit 7",
		},
		"exit code and output disagree": {
			script:  `[ $action = status ] && echo "Status: ON" && exit 2; exit 0`,
			config:  shortTimeoutConfig,
			outcome: fencing.Unknown,
			reason:  "Status: ON",
		},
		"hangs in status": {
			script: `sleep 600`,
			config: func(dir string) agent.Config {
				c := shortTimeoutConfig(dir)
				c.StatusTimeout = time.Second
				return c
			},
			outcome: fencing.Refused,
			reason:  "1s",
		},
		"hangs in off": {
			script: strings.Replace(workingAgent, "off | on)", "off) sleep 600 ;;\non)", 1),
			config: shortTimeoutConfig, outcome: fencing.Unknown, reason: "last state: on",
		},
		"hangs after it has acted": {
			script:  strings.Replace(workingAgent, `>"$dir/state$plug"; exit 0`, `>"$dir/state$plug"; sleep 600`, 1),
			config:  func(dir string) agent.Config { c := newConfig(dir); c.CallTimeout = time.Second; return c },
			outcome: fencing.Confirmed,
			state:   "off",
		},
		"dies by a signal": {
			script:  `kill -9 $$`,
			config:  shortTimeoutConfig,
			outcome: fencing.Refused,
			reason:  "signal",
		},
		"floods its output": {
			script: strings.Replace(workingAgent, "status)", "status) head -c 3000000 /dev/zero | tr '\\0' 'x'; echo;",
				1),
			config: longTimeoutConfig, outcome: fencing.Confirmed, state: "off",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := writeAgentScript(t, c.script)
			fencetest.ExpectOutcome(t, fencing.Timing{OperationTimeout: 2 * time.Minute, Linger: time.Second},
				c.outcome, c.reason, openDevice(t, c.config(dir)))
			if got := readFile(t, dir, "state"); c.state != "" && got != c.state {
				t.Errorf("the machine is %q, want %q", got, c.state)
			}
		})
	}
}

// readFile returns the trimmed content of a file, or "" if the file does not exist.
func readFile(t *testing.T, dir, file string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(data))
}

// TestPlugs checks that the agent runs once per plug, and that a plug that stays on prevents the
// confirmation even if the agent reports success.
func TestPlugs(t *testing.T) {
	t.Parallel()
	for _, parallel := range []bool{false, true} {
		t.Run(fmt.Sprintf("parallel=%t", parallel), func(t *testing.T) {
			t.Parallel()
			dir := writeAgentScript(t, strings.Replace(workingAgent, "off | on)",
				`off) [ $plug = 5 ] && echo "Success: Powered OFF" && exit 0
	echo off >"$dir/state$plug"; exit 0 ;;
on)`, 1))
			c := newConfig(dir, "3", "5")
			c.Parallel, c.AttemptTimeout = &parallel, 8*time.Second
			r := fencetest.Fence(t, fencing.Timing{}, openDevice(t, c))
			if r.Outcome != fencing.Unknown || readFile(t, dir, "state3") != "off" {
				t.Fatalf("%s: %s", r.Outcome, r.Reason)
			}
			for line := range strings.Lines(readFile(t, dir, "calls")) {
				if fields := strings.Fields(line); len(fields) != 2 || (fields[1] != "3" && fields[1] != "5") {
					t.Errorf("a call for something else than one plug: %q", line)
				}
			}
		})
	}
}

// TestSecrets checks that a password that the agent prints is masked, and that neither the
// arguments nor the environment contain it.
func TestSecrets(t *testing.T) {
	t.Setenv("NOT_FOR_AGENTS", "x")
	dir := writeAgentScript(t,
		`tr '\0' ' ' </proc/$$/cmdline >"$dir/cmdline"; env >"$dir/env"; echo "login with $password"; exit 1`)
	d := openDevice(t, newConfig(dir))
	_, err := d.Read(t.Context())
	if err == nil || !strings.Contains(err.Error(), "login with ********") || strings.Contains(err.Error(), password) {
		t.Errorf("%v", err)
	}
	line, env := readFile(t, dir, "cmdline"), readFile(t, dir, "env")
	leaked := strings.Contains(line+env, password) || strings.Contains(env, "NOT_FOR")
	if line == "" || leaked {
		t.Errorf("arguments %q, environment %q", line, env)
	}
}

// TestProcessGroup checks that the child processes of an agent are killed when the agent times out.
func TestProcessGroup(t *testing.T) {
	t.Parallel()
	dir := writeAgentScript(t, `sleep 600 & echo $! >"$dir/child"; wait`)
	c := newConfig(dir)
	c.StatusTimeout = 8 * time.Second // The timeout must allow the child to start on a loaded machine.
	if _, err := openDevice(t, c).Read(t.Context()); err == nil {
		t.Fatal("it answered")
	}
	var child int
	must.Get(fmt.Sscan(readFile(t, dir, "child"), &child))(t)
	for end := time.Now().Add(time.Minute); syscall.Kill(child, 0) == nil && !isZombie(child); time.Sleep(
		10 * time.Millisecond,
	) {
		if time.Now().After(end) {
			_ = syscall.Kill(child, syscall.SIGKILL)
			t.Fatal("the agent's child runs on")
		}
	}
}

// isZombie reports whether a process has exited but has not been reaped by its new parent.
func isZombie(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && strings.Contains(string(stat), ") Z ")
}

// TestCheck checks the warnings about a misspelled option and an unassessed agent.
func TestCheck(t *testing.T) {
	t.Parallel()
	c := newConfig(writeAgentScript(t, workingAgent))
	c.Options = map[string]string{"password": password, "ipadr": "misspelt"}
	ready, err := openDevice(t, c).Check(t.Context())
	if err != nil || !ready.Ready() || ready.Reading.State != fencing.PowerOn {
		t.Fatalf("%+v, %v", ready, err)
	}
	for _, want := range []string{"ipadr", "has not been assessed"} {
		if !strings.Contains(strings.Join(ready.Warnings, "\n"), want) {
			t.Errorf("no warning about %s: %q", want, ready.Warnings)
		}
	}
}

func TestMissingOrWritableAgentIsNotRun(t *testing.T) {
	t.Parallel()
	missing := openDevice(t, newConfig(t.TempDir()))
	fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Refused, "not installed", missing)
	dir := writeAgentScript(t, workingAgent)
	must.NoError(t, os.Chmod(filepath.Join(dir, "fence_test"), 0o777))
	r := fencetest.Fence(t, fencing.Timing{}, openDevice(t, newConfig(dir)))
	if r.Outcome != fencing.Refused || !strings.Contains(r.Reason, "chmod o-w") || readFile(t, dir, "calls") != "" {
		t.Errorf("%s: %s", r.Outcome, r.Reason)
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	fencetest.ExpectInvalidSettings(t, agent.Open, map[string]string{
		"agent":                  "fence_ipmilan",
		"plug":                   "1,1",
		"evidence":               "hope",
		"parallel":               "maybe",
		"status_timeout":         "0s",
		"ip":                     "10.0.0.1",
		"option.action":          "reboot",
		"option.method":          "cycle",
		"option.delay":           "5",
		"option.debug_file":      "/tmp/x",
		"option.password":        "a\naction=on",
		"option.password_script": "/tmp/evil",
	}, "",
		"plug: ", "evidence: ", "parallel: ", "status_timeout: ", "rename the setting to `option.ip`", "option.action ",
		"option.method=cycle",
		"option.delay ", "option.debug_file ", "option.password must be a single line", "option.password_script ",
	)
	for _, name := range []string{"../../bin/sh", "fence_scsi", "fence_ack_manual", "sh", ""} {
		fencetest.ExpectInvalidSettings(t, agent.Open, map[string]string{"agent": name}, "")
	}
	fencetest.Open(t, agent.Open, map[string]string{
		"agent":         "fence_ipmilan",
		"option.ip":     "10.0.0.1",
		"option.method": "onoff",
	})
}

// TestBrokenAgentIsNotOff checks that exit code 2 does not count as off if the output does not
// mention "off". Shells and Python also exit with 2 if a script is truncated, a file is missing or
// an argument is wrong.
func TestBrokenAgentIsNotOff(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{
		"cut off":      "if true; then\n",
		"unset option": `: "${login:?no login}"`,
		"file missing": `echo "/usr/bin/python3: can't open file '/usr/share/fence/fence_x': [Errno 2] No such file ` +
			`or directory" >&2; exit 2`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, err := openDevice(t, newConfig(writeAgentScript(t, body))).Read(t.Context())
			if err == nil && r.State != fencing.PowerUnknown {
				t.Errorf("%s: %s", r.State, r.Raw)
			}
		})
	}
	// Exit code 2 without any output does count as off.
	fencetest.ExpectPowerState(t, openDevice(t, newConfig(writeAgentScript(t, "exit 2"))), fencing.PowerOff)
}

// TestAbsentOutletIsNotOff checks that a nonexistent outlet reads as unknown, although some SNMP
// agents report it as off.
func TestAbsentOutletIsNotOff(t *testing.T) {
	t.Parallel()
	dir := writeAgentScript(t, `[ $action = list ] && printf '1,db1\n2,db2\n' && exit 0
[ $action = status ] && [ $plug = 9 ] && echo "Status: OFF" && exit 2`+workingAgent)
	must.NoError(t, os.Rename(filepath.Join(dir, "fence_test"), filepath.Join(dir, "fence_apc_snmp")))
	for plug, want := range map[string]fencing.PowerState{
		"1":   fencing.PowerOff,
		"db2": fencing.PowerOff,
		"9":   fencing.PowerUnknown,
	} {
		c := newConfig(dir, plug)
		c.Agent = "fence_apc_snmp"
		d := openDevice(t, c)
		must.NoError(t, d.Off(t.Context()))
		fencetest.ExpectPowerState(t, d, want)
	}
}
