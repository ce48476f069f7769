//go:build integration

package adopt

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestWatchdogOnARealKernel runs the script's verification against real watchdog drivers in QEMU.
// No case may reset the VM.
func TestWatchdogOnARealKernel(t *testing.T) {
	if os.Getenv("QUORATE_FULL") != "1" {
		t.Skip("set QUORATE_FULL=1; the test downloads a kernel, and needs QEMU on amd64")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	raw, err := exec.CommandContext(ctx, "testdata/watchdog-vm.sh", newScriptHost(t, FailoverWatchdog, "").dir).
		CombinedOutput()
	out := string(raw)
	t.Log(out)
	if err != nil || strings.Contains(out, "CASE control") {
		t.Fatalf("the VM must end with a reset by its watchdog: %v", err)
	}
	for name, want := range map[string]string{
		"no device":        "does not exist",
		"softdog":          "is softdog",
		"timeout too long": "failed the test with a timeout of 4995 s",
		"hardware":         "verified i6300esb 15",
		"after the test":   "inactive",
		"after a reboot":   "exit code 0",
		"held":             "in use by python3",
		"systemd":          "in use by systemd",
		"sandbox":          "cannot open devices",
		"second Patroni":   "also uses /dev/watchdog. Set `watchdog: {mode: off}` in /etc/patroni/other.yml",
		"IPMI by default":  "uses a timeout of 10 s",
		"IPMI":             "verified ipmi_watchdog 15",
		"nowayout":         "has nowayout set",
		"at the end":       "running",
	} {
		if !regexp.MustCompile("CASE " + name + ": .*" + regexp.QuoteMeta(want)).MatchString(out) {
			t.Errorf("%s: want %q", name, want)
		}
	}
}
