//go:build integration

package adopt

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/must"
)

const memberConfig = `# This comment must survive.
scope: demo
name: pg1
etcd:
  hosts: 10.0.9.1:2379
restapi: {connect_address: "127.0.0.1:1"}
postgresql: {connect_address: "127.0.0.1:5432"}
`

// scriptHost is a directory with a member's configuration and the script for it.
type scriptHost struct {
	t   *testing.T
	dir string
}

// newScriptHost writes the script and the member's configuration, to which it appends extra. The
// word PIPE in extra stands for a named pipe that acts as the watchdog device.
func newScriptHost(t *testing.T, choice SiteFailover, extra string) *scriptHost {
	h := &scriptHost{t: t, dir: t.TempDir()}
	found := must.Get(ParsePatroniFiles([]Source{{"pg1.yml", []byte(memberConfig)}}))(t)
	found.SetSiteFailover(choice)
	script := must.Get(found.PatroniScript(&PatroniStore{Addresses: []string{"10.0.1.11"}}))(t)
	must.WriteFile(t, h.path("demo.py"), string(script))
	must.WriteFile(t, h.path("config.yml"), memberConfig+strings.ReplaceAll(extra, "PIPE", h.path("pipe")))
	must.NoError(t, syscall.Mkfifo(h.path("pipe"), 0o600))
	return h
}

func (h *scriptHost) path(name string) string { return filepath.Join(h.dir, name) }

func (h *scriptHost) runPython(args ...string) (string, error) {
	c := exec.CommandContext(h.t.Context(), "python3", args...)
	c.Dir = h.dir
	out, err := c.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (h *scriptHost) runScript() (string, error) {
	return h.runPython("demo.py", "--no-restart", "--user", must.Get(user.Current())(h.t).Username, "config.yml")
}

// openPipeReader keeps the fake watchdog pipe open until the test ends, because the script rejects
// a pipe that no process reads.
func (h *scriptHost) openPipeReader() {
	pipe := must.Get(os.OpenFile(h.path("pipe"), os.O_RDWR, 0))(h.t)
	h.t.Cleanup(func() { _ = pipe.Close() })
}

func TestPatroniScriptKeepsAndPublishesTheWatchdog(t *testing.T) {
	h := newScriptHost(t, FailoverWatchdog,
		"tags:\n  nosync: true\nwatchdog: {driver: testing, device: PIPE, safety_margin: -1}\n")
	h.openPipeReader()
	var texts [2]string
	for i := range texts {
		if out, err := h.runScript(); err != nil || !strings.Contains(out, "timeout 15 s") {
			t.Fatalf("%v\n%s", err, out)
		}
		texts[i] = string(must.ReadFile(t, h.path("config.yml")))
	}
	must.Equal(t, texts[1], texts[0], "the file after a second run")
	var config struct {
		Watchdog map[string]any
		Tags     struct {
			NoSync   bool           `yaml:"nosync"`
			Watchdog map[string]any `yaml:"quorate_watchdog"`
		}
	}
	must.NoError(t,
		yaml.Unmarshal([]byte(strings.Replace(texts[0], "safety_margin: -1", "safety_margin: 7", 1)), &config))
	must.Equal(t, config.Watchdog["mode"], any("required"), "mode")
	must.Equal(t, config.Watchdog["driver"], any("testing"), "driver")
	must.Equal(t, config.Tags.Watchdog["safety_margin"], any(7), "the tag after an edit of the section")
	if !config.Tags.NoSync || !strings.HasPrefix(texts[0], "# This comment") || strings.Contains(texts[0], "etcd:") {
		t.Errorf("the file is\n%s", texts[0])
	}
}

// With an unusable watchdog, `mode: required` would keep Patroni from becoming primary, and the tag
// would be false evidence.
func TestPatroniScriptDoesNotRequireAnUnusableWatchdog(t *testing.T) {
	const pipe = "watchdog: {driver: testing, device: PIPE}\n"
	for want, extra := range map[string]string{
		"does not exist":               "watchdog: {device: /nowhere}\ntags: {quorate_watchdog: {mode: stale}}\n",
		"no process reads":             pipe,
		"Correct the watchdog section": "watchdog: {device: PIPE}\n",
		"cannot safely test":           "watchdog: {device: /dev/null}\n",
		"safety_margin is 2":           "watchdog: {driver: testing, device: PIPE, safety_margin: 2}\n",
		"loop_wait (9 s)":              pipe + "bootstrap: {dcs: {ttl: 12, loop_wait: 9}}\n",
	} {
		t.Run(want, func(t *testing.T) {
			h := newScriptHost(t, FailoverWatchdog, extra)
			before := string(must.ReadFile(t, h.path("config.yml")))
			if out, err := h.runScript(); err == nil || !strings.Contains(out, want) {
				t.Errorf("the watchdog is the only evidence: %v\n%s", err, out)
			}
			must.Equal(t, string(must.ReadFile(t, h.path("config.yml"))), before, "the file after a refusal")

			h = newScriptHost(t, FailoverSync, extra)
			if out, err := h.runScript(); err != nil || !strings.Contains(out, want) ||
				!strings.Contains(out, "-s synchronous_mode=true") {
				t.Errorf("with synchronous replication: %v\n%s", err, out)
			}
			text := string(must.ReadFile(t, h.path("config.yml")))
			if strings.Contains(text, "required") || strings.Contains(text, "quorate_watchdog") ||
				!strings.Contains(text, "etcd3:") {
				t.Errorf("the file is\n%s", text)
			}
		})
	}
}

func TestPatroniScriptRespectsWhatIsTurnedOff(t *testing.T) {
	h := newScriptHost(t, FailoverLeaseExpiry,
		"watchdog: {mode: off, driver: testing, device: PIPE}\nbootstrap: {dcs: {failsafe_mode: false}}\n")
	h.openPipeReader()
	out, err := h.runScript()
	must.NoError(t, err)
	if !strings.Contains(out, "failsafe_mode is turned off") ||
		!strings.HasSuffix(out, "--quiet -s postgresql.use_pg_rewind=true") {
		t.Error(out)
	}
	if text := string(must.ReadFile(t, h.path("config.yml"))); strings.Contains(text, "required") {
		t.Errorf("the file is\n%s", text)
	}
}

// Root writes into a directory of the database user, who must not be able to choose with a symbolic
// link which file is overwritten.
func TestPatroniScriptFollowsNoLink(t *testing.T) {
	h := newScriptHost(t, FailoverSync, "")
	must.WriteFile(t, h.path("victim"), "mine")
	must.NoError(t, os.Symlink(h.path("victim"), h.path("ca.pem.new")))
	if out, err := h.runPython("-c", "import demo, os; demo.write('ca.pem', 'new', 0o600, os.getuid())"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	must.Equal(t, string(must.ReadFile(t, h.path("victim"))), "mine", "the file behind the link")
	must.Equal(t, string(must.ReadFile(t, h.path("ca.pem"))), "new", "the written file")
}

// Patroni merges the files of a directory, so a DCS section in any of them would stay in use.
func TestPatroniScriptEditsADirectory(t *testing.T) {
	h := newScriptHost(t, FailoverWatchdog, "")
	h.openPipeReader()
	must.NoError(t, os.Mkdir(h.path("conf.d"), 0o755))
	must.NoError(t, os.Symlink(h.path("config.yml"), h.path("conf.d/10-member.yml")))
	must.WriteFile(t, h.path("conf.d/20-dcs.yaml"), "---\nconsul: {host: c1}\ntags: {nosync: true}\n...\n")
	must.WriteFile(t, h.path("conf.d/30-watchdog.yml"),
		"watchdog: {mode: off, driver: testing, device: "+h.path("pipe")+"}\n")
	if out, err := h.runPython("demo.py", "--no-restart", "--user", "root", "conf.d"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const readAsPatroni = `from patroni.config import Config
c = Config("conf.d")
print([key for key in ("consul", "etcd", "etcd3") if c.get(key)], c["watchdog"]["mode"], sorted(c["tags"]))`
	patroni := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", readAsPatroni)
	patroni.Dir = h.dir
	out, _ := patroni.CombinedOutput()
	must.Equal(t, string(out), "['etcd3'] required ['nosync', 'quorate_watchdog']\n", "Patroni's view")
	must.Equal(t, must.Get(os.Readlink(h.path("conf.d/10-member.yml")))(t), h.path("config.yml"), "the link")
}

func TestPatroniScriptReportsAllUnsupportedSettings(t *testing.T) {
	h := newScriptHost(t, FailoverSync,
		"namespace: /db\ncitus: {group: 0, database: c}\nconsul: {register_service: true}\nkubernetes: {}\n")
	before := string(must.ReadFile(t, h.path("config.yml")))
	out, err := h.runScript()
	if err == nil {
		t.Error("the script succeeded")
	}
	for _, want := range []string{
		"nothing was changed", "--namespace /db", "Citus", "service in Consul", "Kubernetes",
	} {
		must.Contain(t, out, want)
	}
	must.Equal(t, string(must.ReadFile(t, h.path("config.yml"))), before, "the file after a refusal")
}
