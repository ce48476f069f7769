package libvirtlab

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// polkitDefaults has the actions that the tests use, and whether libvirt's packages allow them for
// any user. The package with libvirt's own list is not installed, because it also installs services.
var polkitDefaults = map[string]string{
	"unix.manage": "no", "unix.monitor": "yes",
	"api.connect.getattr": "yes", "api.connect.read": "yes", "api.connect.search-domains": "yes",
	"api.domain.getattr": "yes", "api.domain.read": "yes",
	"api.connect.write": "no", "api.domain.write": "no", "api.domain.save": "no", "api.domain.suspend": "no",
	"api.domain.start": "no", "api.domain.stop": "no", "api.domain.hibernate": "no",
}

// EnablePolkit starts polkit with the given rules, and restarts libvirtd so that it asks polkit about
// every call. From then on, User has only the rights that the rules give it.
func (h *Hypervisor) EnablePolkit(t testing.TB, rules string) {
	t.Helper()
	policy := "<policyconfig>\n"
	for action, allowed := range polkitDefaults {
		policy += fmt.Sprintf("<action id='org.libvirt.%s'><description>%[1]s</description><message>%[1]s</message>"+
			"<defaults><allow_any>%s</allow_any></defaults></action>\n", action, allowed)
	}
	actionsFile := lab.WriteFile(t, h.dir, "polkit/actions/libvirt.policy", policy+"</policyconfig>\n")
	rulesFile := lab.WriteFile(t, h.dir, "polkit/rules/50-test.rules", rules)
	h.Run(t, "mount", "--bind", filepath.Dir(actionsFile), "/usr/share/polkit-1/actions")
	h.Run(t, "mount", "--bind", filepath.Dir(rulesFile), "/usr/share/polkit-1/rules.d")
	h.Run(t, "mkdir", "/run/dbus")
	h.MustStart(t, lab.Command{Argv: []string{"dbus-daemon", "--system", "--nofork", "--nopidfile"}})
	h.waitForSuccess(t, "D-Bus", "test", "-S", "/run/dbus/system_bus_socket")
	h.MustStart(t, lab.Command{Argv: []string{"/usr/lib/polkit-1/polkitd"}})
	h.waitForSuccess(t, "polkit", "pkaction", "--action-id", "org.libvirt.unix.manage")
	h.RestartDaemon(t, "auth_unix_rw = \"polkit\"\naccess_drivers = [\"polkit\"]\n")
}

// waitForSuccess repeats a command on the hypervisor until it succeeds.
func (h *Hypervisor) waitForSuccess(t testing.TB, what string, argv ...string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, what, func(ctx context.Context) error {
		_, err := h.TryRun(ctx, argv...)
		return err
	})
}
