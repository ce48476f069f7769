package pairhost

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// unit is a systemd service.
type unit struct {
	name      string
	isLoaded  bool
	isEnabled bool
	pid       string   // pid is "0" if the service does not run.
	command   []string // command comes from ExecStart. Variables are not expanded.
}

func (u *unit) isRunning() bool { return u.pid != "0" && u.pid != "" }

func runSystemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		command := strings.Join(args, " ")
		return "", fmt.Errorf("`systemctl %s` failed (%w): %s", command, err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// systemctl is like runSystemctl, but discards the output.
func systemctl(ctx context.Context, args ...string) error {
	_, err := runSystemctl(ctx, args...)
	return err
}

// showUnit returns the state of a systemd unit, as `systemctl show` reports it.
func showUnit(ctx context.Context, name string) (*unit, error) {
	out, err := runSystemctl(ctx, "show", "--property=Id,LoadState,UnitFileState,MainPID,ExecStart", "--", name)
	if err != nil {
		return nil, err
	}
	properties := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[key] = value
	}
	_, command, _ := strings.Cut(properties["ExecStart"], "argv[]=")
	command, _, _ = strings.Cut(command, " ; ")
	return &unit{
		name:      properties["Id"],
		isLoaded:  properties["LoadState"] == "loaded",
		isEnabled: properties["UnitFileState"] == "enabled",
		pid:       properties["MainPID"],
		command:   strings.Fields(command),
	}, nil
}

// findRunningUnit returns the running unit among the named ones. It returns an unsupportedError
// unless exactly one is running. Aliases of the same unit count once.
func findRunningUnit(ctx context.Context, names []string) (*unit, error) {
	var running []*unit
	for _, name := range names {
		u, err := showUnit(ctx, name)
		if err != nil {
			return nil, unsupportedf("`witnessctl cluster adopt` requires systemd, but cannot query it on this host. "+
				"If the host "+
				"does not use systemd, configure the agent manually. The error is: %s", err)
		}
		if u.isRunning() && !slices.ContainsFunc(running, func(other *unit) bool { return other.name == u.name }) {
			running = append(running, u)
		}
	}
	switch len(running) {
	case 0:
		return nil, unsupportedf("No server is running in the systemd unit %s. Start the server, or name its unit "+
			"with --unit.", strings.Join(names, " or "))
	case 1:
		return running[0], nil
	}
	return nil, unsupportedf("Both %s and %s are running. Use --unit to choose the server to adopt.",
		running[0].name, running[1].name)
}

// dropIn returns a systemd drop-in file that overrides settings of a unit.
func dropIn(unitName, settings string) file {
	path := filepath.Join("/etc/systemd/system", unitName+".d", "quorate.conf")
	return file{Path: path, Content: []byte(fileHeader + settings), Mode: 0o644}
}

const fileHeader = "# Written by `witnessctl cluster adopt`.\n"

// readCommandLine returns the arguments of a process. A process that has ended has none.
func readCommandLine(pid string) []string {
	raw, _ := os.ReadFile(filepath.Join("/proc", pid, "cmdline"))
	return strings.FieldsFunc(string(raw), func(r rune) bool { return r == 0 })
}

// otherManagers maps the programs that can fail over a database to the names of their products.
var otherManagers = map[string]string{
	"orchestrator":        "orchestrator",
	"maxscale":            "MaxScale",
	"masterha_manager":    "MHA",
	"replication-manager": "replication-manager",
	"keepalived":          "keepalived",
	"pacemakerd":          "Pacemaker",
}

const otherManagerAdvice = "Before you continue, turn off that tool's failover for this pair. " +
	"Two failover managers for " +
	"one pair can cause split-brain."

// warnOfOtherManagers adds a warning for each other failover manager that runs on this host.
func warnOfOtherManagers(p *plan) {
	processes, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	var found []string
	for _, process := range processes {
		if product := managerOf(readCommandLine(filepath.Base(process))); product != "" {
			found = append(found, product)
		}
	}
	slices.Sort(found)
	for _, product := range slices.Compact(found) {
		p.Warnf("%s is running on this host. %s", product, otherManagerAdvice)
	}
}

// managerOf returns the failover manager that a command line belongs to, or "".
func managerOf(command []string) string {
	if len(command) > 1 && filepath.Base(command[0]) == "perl" {
		command = command[1:]
	}
	if len(command) == 0 {
		return ""
	}
	return otherManagers[filepath.Base(command[0])]
}
