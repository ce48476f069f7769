//go:build integration

package script

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestSystemdUnit runs the packaged systemd unit of the agent under a real systemd, with TLS and
// the least privileged role. It checks that the service recovers after the agent is killed or
// stopped, and that stopping the unit releases the lease.
func TestSystemdUnit(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	witnesses := l.InitWitnesses(t, lab.WitnessOptions{})
	host := l.AddRoutedHost(t, "h1", "10.0.1.21")
	programs := t.TempDir()
	witnesses.Apply(t, selfFencedManifest(host, l.AddRoutedHost(t, "h2", "10.0.2.21"), "10s", "billing"))
	witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "", "access", "grant", "a", "cluster:billing", "--reason",
		"its agent")
	lab.LocalHost(t).Run(t, "cp", lab.Build(t, "cmd/witness-agent"), lockerPath(t), programs)
	host.BootSystemd(t, programs+":/usr/local/bin")
	id, etc := witnesses.IssueCert(t, "a"), host.RootDir()+"/etc/quorate"
	for name, from := range map[string]string{"ca.pem": id.CA, "billing-a.pem": id.Cert, "billing-a.key": id.Key} {
		lab.WriteFile(t, etc, name, lab.ReadFile(t, from))
	}
	// The container has no watchdog. The hooks record the role in a file.
	const hooks = "    hooks: {promoted: echo 10.0.1.100 >/run/address, demoted: true >/run/address}\n"
	config := strings.NewReplacer("watchdog: /dev/watchdog0\n", "", "billing-ha", "locker.sh, /run").
		Replace(lab.ReadExample(t, "custom-services/agent.yaml") + hooks)
	lab.WriteFile(t, etc, "agent.yaml", config)
	lab.WriteFile(t, host.RootDir(), "etc/systemd/system/witness-agent.service",
		strings.NewReplacer("/usr/sbin/", "/usr/local/bin/", "WatchdogSec=30s", "WatchdogSec=21s").
			Replace(lab.ReadFile(t, lab.ModuleRoot(t), "image/package/witness-agent.service")))
	sh := func(line string) lab.Command {
		return lab.Command{
			Dir:  "/",
			Env:  []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"},
			Argv: []string{"sh", "-c", line},
		}
	}
	wait := func(line string, want ...string) {
		t.Helper()
		lab.WaitText(t, lab.DefaultTimeout,
			func(ctx context.Context) (string, error) { return host.Exec(ctx, sh(line)) }, want...)
	}
	const showStatus, showJournal = "witness-agent status && cat /run/address", "journalctl -u witness-agent"
	defer func() {
		if t.Failed() {
			t.Log(host.Exec(t.Context(), sh(showJournal)))
		}
	}()
	expectOutput(t, host, sh("witness-agent run --check"), 0, "")
	expectOutput(t, host, sh("witness-agent run"), 1, "Set `reset: none`")
	lab.WriteFile(t, etc, "agent.yaml", config+"reset: none\n")
	expectOutput(t, host, sh("systemctl enable --now witness-agent"), 0, "")
	wait(showStatus, "epoch 1", "10.0.1.100")

	expectOutput(t, host, sh("systemctl kill --kill-who=main --signal=KILL witness-agent"), 0, "")
	wait(showJournal, "because the agent has exited")
	wait(showStatus, "epoch 2", "10.0.1.100")

	expectOutput(t, host, sh("systemctl kill --signal=STOP witness-agent"), 0, "")
	wait(showJournal, "no lease renewal was confirmed in time", "Watchdog timeout")
	wait(showStatus, "epoch 3", "10.0.1.100")

	expectOutput(t, host,
		sh("systemctl stop witness-agent && flock -n /run/a.writes true && ! grep 10.0.1.100 /run/address && "+
			"systemctl show -p Result witness-agent"), 0, "success")
	const steppedDown = "primary of billing (epoch 3). Details: it stepped down"
	if strings.Contains(witnesses.WaitCtlOutput(t, lab.DefaultTimeout, steppedDown, "events"), steppedDown+" after") {
		t.Error("the primary stepped down because of a failure")
	}
	if info, err := os.Stat(host.RootDir() + "/var/lib/witness-agent/billing.session"); err != nil ||
		info.Mode().Perm() != 0o600 {
		t.Errorf("the session is no secret: %v, %v", info, err)
	}
}
