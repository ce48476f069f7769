//go:build integration

package script

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestUnit has the unit of the package under a real systemd, with TLS and the least role.
func TestUnit(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	w, h, programs := l.InitWitnesses(t, lab.WitnessOptions{}), l.AddRoutedHost(t, "h1", "10.0.1.21"), t.TempDir()
	w.Apply(t, selfFenced(h, l.AddRoutedHost(t, "h2", "10.0.2.21"), "10s", "billing"))
	w.WaitCtlOutput(t, lab.DefaultTimeout, "", "access", "grant", "a", "cluster:billing", "--reason", "its agent")
	lab.LocalHost(t).Run(t, "cp", lab.Build(t, "cmd/witness-agent"), locker(t), programs)
	h.BootSystemd(t, programs+":/usr/local/bin")
	id, etc := w.IssueCert(t, "a"), h.RootDir()+"/etc/quorate"
	for name, from := range map[string]string{"ca.pem": id.CA, "billing-a.pem": id.Cert, "billing-a.key": id.Key} {
		lab.WriteFile(t, etc, name, lab.ReadFile(t, from))
	}
	// The container may not change its addresses, and has no watchdog.
	_, hooks, _ := strings.Cut(lab.ReadExample(t, "client-routing/agent.yaml"), "hooks:\n")
	page := strings.NewReplacer("watchdog: /dev/watchdog0\n", "", "billing-ha", "locker.sh, /run",
		"ip address replace", "echo >/run/address", "ip address flush", "true >/run/address", "arping", "true").
		Replace(lab.ReadExample(t, "custom-services/agent.yaml") + "    hooks:\n" + hooks)
	lab.WriteFile(t, etc, "agent.yaml", page)
	lab.WriteFile(t, h.RootDir(), "etc/systemd/system/witness-agent.service",
		strings.NewReplacer("/usr/sbin/", "/usr/local/bin/", "WatchdogSec=30s", "WatchdogSec=21s").Replace(lab.ReadFile(t, lab.ModuleRoot(t), "image/package/witness-agent.service")))
	sh := func(line string) lab.Command {
		return lab.Command{Dir: "/", Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}, Argv: []string{"sh", "-c", line}}
	}
	wait := func(line string, want ...string) {
		t.Helper()
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return h.Exec(ctx, sh(line)) }, want...)
	}
	const holds, log = "witness-agent status && cat /run/address", "journalctl -u witness-agent"
	defer func() {
		if t.Failed() {
			t.Log(h.Exec(t.Context(), sh(log)))
		}
	}()
	says(t, h, sh("witness-agent run --check"), 0, "")
	says(t, h, sh("witness-agent run"), 1, "Set `reset: none`")
	lab.WriteFile(t, etc, "agent.yaml", page+"reset: none\n")
	says(t, h, sh("systemctl enable --now witness-agent"), 0, "")
	wait(holds, "epoch 1", "10.0.1.100")

	says(t, h, sh("systemctl kill --kill-who=main --signal=KILL witness-agent"), 0, "")
	wait(log, "because the agent has exited")
	wait(holds, "epoch 2", "10.0.1.100")

	says(t, h, sh("systemctl kill --signal=STOP witness-agent"), 0, "")
	wait(log, "did not report a lease renewal in time", "Watchdog timeout")
	wait(holds, "epoch 3", "10.0.1.100")

	says(t, h, sh("systemctl stop witness-agent && flock -n /run/a.writes true && ! grep 10.0.1.100 /run/address && systemctl show -p Result witness-agent"), 0, "success")
	w.WaitCtlOutput(t, lab.DefaultTimeout, "primary of billing, and epoch 3 has ended (it stepped down)", "events")
	if info, err := os.Stat(h.RootDir() + "/var/lib/witness-agent/billing.session"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the session is no secret: %v, %v", info, err)
	}
}
