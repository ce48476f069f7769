package fenceagent

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// inspectTime bounds the inspection of the local node, so that the monitor operation cannot hang.
const inspectTime = 5 * time.Second

// localNode is the cluster node on which the agent runs.
type localNode struct {
	root string // prefix of /proc, /sys and /etc
	run  func(ctx context.Context, argv ...string) (string, error)
}

// thisNode is replaced in tests.
var thisNode = localNode{root: "/", run: runTool}

// runTool runs a program of corosync or Pacemaker. The fencer starts agents without a PATH.
func runTool(ctx context.Context, argv ...string) (string, error) {
	out, err := exec.CommandContext(ctx, filepath.Join("/usr/sbin", argv[0]), argv[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("%s failed: %w", argv[0], err)
	}
	return string(out), nil
}

func (n localNode) read(path ...string) string {
	raw, _ := os.ReadFile(filepath.Join(n.root, filepath.Join(path...))) // a missing file reads as empty
	return strings.TrimSpace(string(raw))
}

// inspectSBD finds out whether this node resets itself when it loses quorum. It reads the running
// processes, the kernel and the running cluster, because configuration files may be newer than those.
func (n localNode) inspectSBD(ctx context.Context) api.SBDStatus {
	ctx, cancel := context.WithTimeout(ctx, inspectTime)
	defer cancel()
	var status api.SBDStatus
	err := n.inspectWatchdog(&status)
	if err == nil {
		err = n.inspectCorosync(ctx, &status)
	}
	if err == nil {
		err = n.inspectPacemaker(ctx)
	}
	if err != nil {
		return api.SBDStatus{Problem: err.Error()}
	}
	return status
}

// sbdProcesses returns the process IDs of sbd by their titles, such as "inquisitor".
func (n localNode) sbdProcesses() map[string]string {
	found := map[string]string{}
	entries, _ := os.ReadDir(filepath.Join(n.root, "proc")) // without /proc, sbd counts as not running
	for _, e := range entries {
		// Any user can choose a process title, so the executable must be sbd too.
		program, _ := os.Readlink(filepath.Join(n.root, "proc", e.Name(), "exe"))
		if !strings.HasPrefix(program, "/usr/sbin/sbd") {
			continue
		}
		title, _, _ := strings.Cut(n.read("proc", e.Name(), "cmdline"), "\x00")
		if role, ok := strings.CutPrefix(title, "sbd: "); ok {
			found[strings.TrimSpace(role)] = e.Name()
		}
	}
	return found
}

var (
	watchdogPath = regexp.MustCompile(`^/dev/watchdog(\d*)$`)
	sbdDebugMode = regexp.MustCompile(`(?m)^\s*SBD_OPTS=.*-[A-Za-z]*Z`)
	sbdDisk      = regexp.MustCompile(`(?m)^\s*SBD_DEVICE=["']?/`)
)

// openWatchdog returns the name in sysfs of the watchdog that a process has open, or "".
func (n localNode) openWatchdog(pid string) string {
	files, _ := filepath.Glob(filepath.Join(n.root, "proc", pid, "fd", "*")) // the pattern is valid
	for _, file := range files {
		target, _ := os.Readlink(file) // a file that was closed meanwhile does not match
		switch match := watchdogPath.FindStringSubmatch(target); {
		case match == nil:
		case match[1] == "":
			return "watchdog0"
		default:
			return "watchdog" + match[1]
		}
	}
	return ""
}

func (n localNode) inspectWatchdog(status *api.SBDStatus) error {
	processes := n.sbdProcesses()
	config := n.read("etc/default/sbd") + "\n" + n.read("etc/sysconfig/sbd")
	switch {
	case processes["inquisitor"] == "":
		return errors.New("sbd is not running")
	case processes["watcher: Pacemaker"] == "" || processes["watcher: Cluster"] == "":
		return errors.New("sbd does not watch Pacemaker and corosync. Set SBD_PACEMAKER=yes")
	case len(processes) > 3 || sbdDisk.MatchString(config):
		return errors.New("sbd uses a shared disk. A node that loses quorum is not reset as long as it reaches the disk")
	case sbdDebugMode.MatchString(config):
		return errors.New("sbd runs in debug mode. Remove -Z from SBD_OPTS")
	}
	name := n.openWatchdog(processes["inquisitor"])
	if name == "" {
		return errors.New("sbd has no watchdog device open. Set SBD_WATCHDOG_DEV")
	}
	timeout, err := strconv.ParseUint(n.read("sys/class/watchdog", name, "timeout"), 10, 16)
	switch {
	case err != nil || n.read("sys/class/watchdog", name, "state") != "active":
		return fmt.Errorf("the kernel does not report the watchdog %s as active in /sys/class/watchdog", name)
	case n.read("sys/class/watchdog", name, "identity") == "Software Watchdog":
		return errors.New("sbd uses softdog, which cannot reset a hung kernel. Use a hardware or hypervisor watchdog")
	}
	status.WatchdogTimeout = milliseconds(uint32(timeout) * 1000)
	return nil
}

// defaultSyncTimeout is the default of quorum.device.sync_timeout in milliseconds.
const defaultSyncTimeout = 30_000

// cmapLine matches a line of corosync-cmapctl, such as "quorum.two_node (u8) = 1".
var cmapLine = regexp.MustCompile(`(?m)^(\S+) \(\w+\) = (.*)$`)

func (n localNode) inspectCorosync(ctx context.Context, status *api.SBDStatus) error {
	out, err := n.run(ctx, "corosync-cmapctl", "quorum.", "runtime.config.totem.")
	if err != nil {
		return err
	}
	values := map[string]string{}
	for _, match := range cmapLine.FindAllStringSubmatch(out, -1) {
		values[match[1]] = match[2]
	}
	number := func(key string) uint32 {
		value, _ := strconv.ParseUint(values[key], 10, 31) // an unset key counts as 0
		return uint32(value)
	}
	for _, option := range []string{"two_node", "last_man_standing", "auto_tie_breaker"} {
		if number("quorum."+option) != 0 {
			return fmt.Errorf("corosync has %s set, so a node can keep quorum without the witnesses", option)
		}
	}
	if values["quorum.device.model"] != "net" {
		return errors.New("corosync has no quorum device")
	}
	status.MembershipTimeout = milliseconds(number("runtime.config.totem.token") + number("runtime.config.totem.consensus"))
	status.SyncTimeout = milliseconds(defaultSyncTimeout)
	if configured := number("quorum.device.sync_timeout"); configured != 0 {
		status.SyncTimeout = milliseconds(configured)
	}
	return nil
}

// inspectPacemaker checks every value of the cluster properties, whichever rule selects it.
func (n localNode) inspectPacemaker(ctx context.Context) error {
	out, err := n.run(ctx, "cibadmin", "--query", "--scope", "crm_config")
	if err != nil {
		return err
	}
	var config struct {
		Properties []struct {
			Name  string `xml:"name,attr"`
			Value string `xml:"value,attr"`
		} `xml:"cluster_property_set>nvpair"`
	}
	if err := xml.Unmarshal([]byte(out), &config); err != nil {
		return fmt.Errorf("the Pacemaker cluster properties cannot be read: %w", err)
	}
	for _, p := range config.Properties {
		value := strings.ToLower(p.Value)
		enabled := slices.Contains([]string{"true", "on", "yes", "y", "1"}, value)
		switch {
		case p.Name == "no-quorum-policy" && value == "ignore":
			return errors.New("no-quorum-policy is ignore, so a node that was reset can start resources again without quorum")
		case p.Name == "maintenance-mode" && enabled:
			return errors.New("maintenance-mode is on, so Pacemaker can shut down while its resources keep running")
		case (p.Name == "stonith-enabled" || p.Name == "fencing-enabled") && !enabled:
			return errors.New(p.Name + " is off, so Pacemaker does not wait for fencing")
		}
	}
	return nil
}

func milliseconds(n uint32) api.Duration { return api.Duration(time.Duration(n) * time.Millisecond) }
