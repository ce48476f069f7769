package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	files "github.com/quorate/quorate/image/package"
	"github.com/quorate/quorate/internal/pki"
)

const (
	serviceFolder = "/etc/quorate" // where the unit looks for its configuration
	unitFile      = "/etc/systemd/system/" + serviceName
)

// runsService says whether systemd runs here and can start a witness whose
// configuration is in a folder.
func runsService(dir string) bool {
	_, err := os.Stat("/run/systemd/system") // sd_booted(3)
	return err == nil && filepath.Clean(dir) == serviceFolder
}

// installService does what the package would have done, if it is not installed: it
// makes the unit, the user of the service and its folders.
func installService() error {
	if exec.Command("systemctl", "cat", serviceName).Run() == nil {
		return nil
	}
	program, err := findDaemon()
	if err != nil {
		return err
	}
	if err := pki.ReplaceFile(unitFile, []byte(strings.Replace(files.SystemdUnit, "/usr/bin/witnessd", program, 1)), 0o644); err != nil {
		return err
	}
	script := exec.Command("sh", "-s", "configure")
	script.Stdin = strings.NewReader(files.CreateUserScript)
	if out, err := script.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot create the system user quorate for the witness: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// hidden are folders that the service cannot see.
var hidden = []string{"/home", "/root", "/tmp", "/var/tmp", "/run/user"}

// findDaemon returns the witnessd that lies beside this program, or in PATH.
func findDaemon() (string, error) {
	own, err := os.Executable()
	if err != nil {
		return "", err
	}
	program := filepath.Join(filepath.Dir(own), "witnessd")
	if _, err := os.Stat(program); err != nil {
		if program, err = exec.LookPath("witnessd"); err != nil {
			return "", errors.New("cannot find witnessd in PATH or next to witnessctl. Install the package, or copy both programs to /usr/local/bin. " +
				"To start witnessd yourself, add --no-start")
		}
	}
	if slices.ContainsFunc(hidden, func(dir string) bool { return strings.HasPrefix(program, dir+"/") }) {
		return "", fmt.Errorf("the systemd service cannot access %s. Copy witnessd and witnessctl to /usr/local/bin. "+
			"To start witnessd yourself, add --no-start", program)
	}
	return program, nil
}

// startService starts the witness now and at every start of the machine. It returns
// when all ports are open.
func startService(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", serviceName).CombinedOutput()
	if err == nil {
		return nil
	}
	said, jerr := exec.CommandContext(ctx, "journalctl", "--unit", serviceName, "--lines", "8", "--output", "cat", "--no-pager").Output()
	if jerr != nil {
		said = out
	}
	return fmt.Errorf("the witness is set up, but failed to start (%w). Its last log lines are:\n  %s\n"+
		"Fix the problem, and then run `systemctl restart witnessd`",
		err, strings.ReplaceAll(strings.TrimSpace(string(said)), "\n", "\n  "))
}
