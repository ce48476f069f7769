//go:build integration

package onboarding

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// configurePodman adapts Podman to a machine that is itself a container, and so has neither a kernel
// keyring nor writable control groups.
const configurePodman = `
mkdir -p /etc/containers /var/tmp
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
cat >/etc/containers/containers.conf <<END
[containers]
keyring = false
cgroups = "disabled"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
END
mount -t tmpfs tmpfs /usr/local/bin
`

// TestContainerGuide runs the commands of docs/guides/containers.md with Podman, on three machines
// that have systemd and no other copy of Quorate.
func TestContainerGuide(t *testing.T) {
	s := &setup{t: t, lab: lab.Open(t), hosts: map[string]*lab.Host{}}
	root := lab.ModuleRoot(t)
	buildContainerImage(t, root)
	image := filepath.Join(root, "out", "quorate-"+runtime.GOARCH+".oci.tar") + ":/root/quorate-amd64.oci.tar"
	guide := lab.ReadFile(t, root, "docs/guides/containers.md")
	findBlock := func(text string) string {
		block := regexp.MustCompile("```sh\n([^`]*" + regexp.QuoteMeta(text) + "[^`]*)```").FindStringSubmatch(guide)
		must.Equal(t, block != nil, true, "the guide has no commands with", text)
		return block[1]
	}
	prologue := "set -e; export HOME=/root; cd\n" + findBlock("start_witness()")
	waitForAllWitnesses := func() {
		for name := range s.hosts {
			s.waitOutput(name, prologue+"witnessctl status", "(?m)^protected: 3 of 3 witnesses are up")
		}
	}
	for i, name := range []string{"w1", "w2", "w3"} {
		s.hosts[name] = s.lab.AddRoutedHost(t, name, fmt.Sprintf("10.0.%d.11", i+1))
		s.hosts[name].BootSystemd(t, image)
		s.runShell(name, prologue+configurePodman+findBlock("podman pull"))
	}

	s.runShell("w1", prologue+findBlock("witnessctl init"))
	s.waitOutput("w1", prologue+"witnessctl status", `w1 \| leader`)
	invitations := s.runShell("w1", prologue+findBlock("witness invite"))
	tokens := joinLine.FindAllStringSubmatch(invitations, -1)
	must.Equal(t, len(tokens), 2, invitations)
	for i, name := range []string{"w2", "w3"} {
		s.runShell(name, prologue+strings.Replace(findBlock("--name "+name), "TOKEN", tokens[i][1], 1))
	}
	waitForAllWitnesses()

	t.Log("A replaced container must keep the identity and the vote of its witness.")
	s.runShell("w2", prologue+findBlock("podman pull")+findBlock("podman rm"))
	waitForAllWitnesses()

	t.Log("A witness must start again after a crash, and after a power loss.")
	s.runShell("w2", "kill -KILL $(podman inspect --format '{{.State.Pid}}' quorate)")
	s.waitOutput("w2", "podman inspect --format '{{.RestartCount}} {{.State.Status}}' quorate", "^1 running")
	waitForAllWitnesses()
	s.hosts["w3"].KillAll(t)
	s.hosts["w3"].BootSystemd(t, image)
	waitForAllWitnesses()

	t.Log("The witnessctl that is copied from the image must find the admin credentials.")
	s.runShell("w1", prologue+findBlock("podman cp")+"witnessctl witness invite w4")
	s.runShell("w2", prologue+findBlock("podman cp")+"witnessctl status")
}

func buildContainerImage(t *testing.T, root string) {
	out, err := exec.CommandContext(t.Context(), "make", "-C", root, "oci", "ARCH="+runtime.GOARCH).CombinedOutput()
	if err != nil {
		t.Fatalf("make oci: %v\n%s", err, out)
	}
}
