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
	serviceConfigDir = "/etc/quorate" // The systemd unit reads its configuration from this directory.
	unitFile         = "/etc/systemd/system/" + serviceName
)

// canRunAsService reports whether systemd is running and can start a witness whose configuration is
// in dir. The unit supports only the default directory.
func canRunAsService(dir string) bool {
	_, err := os.Stat("/run/systemd/system") // This is the check of sd_booted(3).
	return err == nil && filepath.Clean(dir) == serviceConfigDir
}

// installService installs the systemd unit and creates the service's user and directories, as the
// package would. It does nothing if the unit already exists.
func installService() error {
	if exec.Command("systemctl", "cat", serviceName).Run() == nil {
		return nil
	}
	program, err := findDaemon()
	if err != nil {
		return err
	}
	unit := strings.Replace(files.SystemdUnit, "/usr/bin/witnessd", program, 1)
	if err := pki.ReplaceFile(unitFile, []byte(unit), 0o644); err != nil {
		return err
	}
	script := exec.Command("sh", "-s", "configure")
	script.Stdin = strings.NewReader(files.CreateUserScript)
	if out, err := script.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot create the system user \"quorate\" for the witness. The setup script failed (%w): %s",
			err, bytes.TrimSpace(out))
	}
	return nil
}

// dirsHiddenFromService lists the directories that the systemd service cannot access.
var dirsHiddenFromService = []string{"/home", "/root", "/tmp", "/var/tmp", "/run/user"}

// findDaemon returns the path of the witnessd next to this program, or else of the one in PATH. It
// returns an error if the service could not access that path.
func findDaemon() (string, error) {
	own, err := os.Executable()
	if err != nil {
		return "", err
	}
	program := filepath.Join(filepath.Dir(own), "witnessd")
	if _, err := os.Stat(program); err != nil {
		if program, err = exec.LookPath("witnessd"); err != nil {
			return "", errors.New("cannot find witnessd in PATH or next to witnessctl. " +
				"Install the package, or copy both programs to /usr/local/bin. " +
				"To start witnessd yourself, add --no-start")
		}
	}
	if slices.ContainsFunc(dirsHiddenFromService, func(dir string) bool {
		return strings.HasPrefix(program, dir+"/")
	}) {
		return "", fmt.Errorf("the systemd service cannot access %s. Home and temporary directories are hidden from "+
			"the service. Copy witnessd and witnessctl to /usr/local/bin. Alternatively, add --no-start and run "+
			"witnessd yourself", program)
	}
	return program, nil
}

// startService enables and starts the witness's systemd unit. It returns when all ports are open.
// If the start fails, the error includes the last lines of the journal.
func startService(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", serviceName).CombinedOutput()
	if err == nil {
		return nil
	}
	logLines, journalErr := exec.CommandContext(ctx, "journalctl", "--unit", serviceName, "--lines", "8", "--output",
		"cat", "--no-pager").Output()
	if journalErr != nil {
		logLines = out
	}
	return fmt.Errorf("the witness is set up, but failed to start: %w\nThe last lines of its log are:\n  %s\n"+
		"Fix the problem, and then run `systemctl restart witnessd`",
		err, strings.ReplaceAll(strings.TrimSpace(string(logLines)), "\n", "\n  "))
}
