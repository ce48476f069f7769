//go:build integration

package onboarding

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// ansibleSetup is a control machine, and the clean Debian machines of the example inventories.
type ansibleSetup struct {
	*setup
	control *lab.Host
	// dir holds the SSH key, the packages and the files of the playbook.
	dir string
}

// createDebian creates the files of a minimal Debian system that has an SSH server, and the service
// of the custom services guide.
const createDebian = `
ssh-keygen -q -t ed25519 -N '' -f key
mkdir -p debian/etc/dpkg/dpkg.cfg.d && echo force-unsafe-io >debian/etc/dpkg/dpkg.cfg.d/test
debootstrap --variant=minbase --include=systemd-sysv,dbus,openssh-server,python3-apt,xz-utils bookworm debian
: >debian/etc/machine-id
install -D -m 600 key.pub debian/root/.ssh/authorized_keys
install "$REPO/examples/custom-services/billing-ha" debian/usr/local/bin/
sed -i 's/^running() .*/running() { systemctl --quiet is-active $unit; }/' debian/usr/local/bin/billing-ha
printf '[Service]\nExecStart=/bin/sleep infinity\n' >debian/etc/systemd/system/billing.service
`

// raisePackageVersions rebuilds the packages with a higher version. TestRollingUpgrade in
// test/patroni covers an upgrade that changes the programs.
const raisePackageVersions = `
for package in packages/*.deb; do
	dpkg-deb --raw-extract "$package" unpacked
	sed -i '/^Version:/s/$/.1/' unpacked/DEBIAN/control
	dpkg-deb -Znone --build unpacked "$package"
	rm -r unpacked
done`

const billingConfig = `
receivers:
- {name: chat, driver: slack, settings: {secret: "https://10.0.1.50/hush"}}
hosts:
- {name: db1, addresses: ["{{ hostvars.db1.ansible_host }}"]}
- {name: db2, addresses: [10.0.2.21]}
clusters:
- {name: billing, kind: lease, fencing: none, members: [{name: a, host: db1}, {name: b, host: db2}]}
`

func newAnsibleSetup(t *testing.T) *ansibleSetup {
	s := &ansibleSetup{setup: &setup{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}}, dir: t.TempDir()}
	release := os.Getenv("QUORATE_RELEASE")
	if release == "" {
		release = t.TempDir()
		s.runLocally("APPLIANCES=no OUT=" + release + " ARCHES=" + runtime.GOARCH + ` "$REPO/image/release.sh"`)
	}
	s.runLocally(`cp -r "$REPO"/examples/ansible/* . && mkdir packages && cp ` + release + "/*.deb packages/")
	must.WriteFile(t, filepath.Join(s.dir, "billing.yaml"), billingConfig)
	s.runLocally(createDebian)
	for name, ip := range map[string]string{
		"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "db1": "10.0.1.21", "db2": "10.0.2.21",
	} {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, ip)
		s.runLocally(fmt.Sprintf("mkdir -p %[1]s && cp -a debian/. %[1]s", s.hosts[name].RootDir()))
		s.hosts[name].BootSystemd(t)
	}
	s.control = s.lab.AddRoutedHost(t, "control", "10.0.1.50")
	return s
}

// runLocally runs a shell script in s.dir, with access to the package repositories.
func (s *ansibleSetup) runLocally(script string) {
	s.t.Helper()
	c := exec.CommandContext(s.t.Context(), "sh", "-ec", script)
	c.Dir = s.dir
	c.Env = append(os.Environ(), "REPO="+must.Get(filepath.Abs("../.."))(s.t))
	if out, err := c.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// runPlaybook runs the command of the guide over SSH, and returns its verbose output. It ends the
// test if the result differs from wantSuccess.
func (s *ansibleSetup) runPlaybook(wantSuccess bool, flags ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Minute)
	defer cancel()
	out, err := s.control.Exec(ctx, lab.Command{
		Dir:      s.dir,
		Combined: true,
		Argv: append([]string{
			"ansible-playbook", "-v", "-i", "inventory.yaml", "-i", "inventory-agents.yaml", "site.yaml",
			"-e", "quorate_config_file=billing.yaml", "-e", "quorate_package_dir=" + s.dir + "/packages",
			"-e", `{"quorate_agent_settings": {"reset": "none"}}`,
			"--private-key=key", "--ssh-common-args=-o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=known",
		}, flags...),
		Env: []string{"LC_ALL=C.UTF-8", "HOME=" + s.dir, "ANSIBLE_PIPELINING=true"},
	})
	if (err == nil) != wantSuccess {
		s.t.Fatalf("unexpected result of the playbook: %v\n%s", err, out)
	}
	// The last alternative is the start of a PEM file in base64.
	if regexp.MustCompile(`hush|qj1\.|PRIVATE KEY|LS0tLS1CRUdJTi`).MatchString(out) {
		s.t.Errorf("the output contains a secret:\n%s", out)
	}
	return out
}

// listOutdated names the machines whose witness or agent runs a program that has been replaced.
func (s *ansibleSetup) listOutdated() string {
	var names []string
	for _, name := range []string{"w1", "w2", "w3", "db1", "db2"} {
		unit := "witnessd"
		if strings.HasPrefix(name, "db") {
			unit = "witness-agent"
		}
		program := s.runShell(name, "readlink /proc/$(systemctl show -p MainPID --value "+unit+")/exe")
		if strings.Contains(program, "(deleted)") {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// The Ansible role installs the release packages on clean Debian machines, and upgrades them without
// interrupting the primary.
func TestAnsibleRole(t *testing.T) {
	s := newAnsibleSetup(t)
	const allUp = "3 of 3 witnesses are up"
	s.runPlaybook(true)
	s.waitOutput("w2", "witnessctl status -o json", allUp)
	s.waitOutput("db1", "systemctl is-active billing", "^active")
	out := s.runPlaybook(true)
	must.Equal(t, strings.Count(out, " changed=0 "), len(s.hosts), out)

	t.Log("An upgrade must not restart a witness while another witness is down.")
	s.runLocally(raisePackageVersions)
	s.runShell("w3", "systemctl stop witnessd")
	must.Contain(t, s.runPlaybook(false, "-e", "quorate_wait_retries=1"), "w1 was not restarted")
	s.runShell("w3", "systemctl start witnessd")
	must.Equal(t, s.listOutdated(), "w1")

	t.Log("The next run must finish that upgrade, except on the primary.")
	const showService = "systemctl show -p InvocationID -p ActiveState billing"
	before := s.runShell("db1", showService)
	must.Contain(t, s.runPlaybook(true), "db1 may be a primary, so its agent was not restarted")
	must.Equal(t, s.listOutdated(), "db1")
	must.Equal(t, s.runShell("db1", showService), before)
	s.waitOutput("w1", "witnessctl switchover billing --dry-run && echo accepted", "(?m)^accepted$")
	s.runShell("w1", "witnessctl switchover billing --reason upgrade")
	s.runPlaybook(true, "--limit=quorate_agents")
	must.Equal(t, s.listOutdated(), "")

	t.Log("A first witness that has lost its files must not start a second witness cluster.")
	s.runShell("w1", "systemctl stop witnessd && rm -r /etc/quorate/* /var/lib/quorate/*")
	must.Contain(t, s.runPlaybook(false), "would start a second witness cluster")
}
