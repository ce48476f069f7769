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
	root string // root is the prefix of /proc, /sys and /etc.
	run  func(ctx context.Context, argv ...string) (string, error)
}

// thisNode is replaced in tests.
var thisNode = localNode{root: "/", run: runTool}

// runTool runs a corosync or Pacemaker program from /usr/sbin and returns its standard output. It
// uses an absolute path because Pacemaker's fencer starts agents without a PATH.
func runTool(ctx context.Context, argv ...string) (string, error) {
	out, err := exec.CommandContext(ctx, filepath.Join("/usr/sbin", argv[0]), argv[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("%s failed: %w", argv[0], err)
	}
	return string(out), nil
}

// readFile returns the content of a file below the node's root, without surrounding white space.
func (n localNode) readFile(path ...string) string {
	raw, _ := os.ReadFile(filepath.Join(n.root, filepath.Join(path...))) // A missing file reads as empty.
	return strings.TrimSpace(string(raw))
}

// inspectSBD finds out whether the SBD watchdog daemon resets this node when the node loses quorum.
// It returns the timeouts that limit the time until the reset, or a status whose Problem explains
// why a reset is not certain. It inspects the running processes, the kernel and the running
// cluster, because configuration files may contain changes that are not in effect yet.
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
	entries, _ := os.ReadDir(filepath.Join(n.root, "proc")) // Without /proc, sbd counts as not running.
	for _, e := range entries {
		// Any user can choose a process title, so the executable must be sbd too.
		program, _ := os.Readlink(filepath.Join(n.root, "proc", e.Name(), "exe"))
		if !strings.HasPrefix(program, "/usr/sbin/sbd") {
			continue
		}
		title, _, _ := strings.Cut(n.readFile("proc", e.Name(), "cmdline"), "\x00")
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
	files, _ := filepath.Glob(filepath.Join(n.root, "proc", pid, "fd", "*")) // The pattern is valid.
	for _, file := range files {
		target, _ := os.Readlink(file) // A file that was closed in the meantime does not match.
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

// inspectWatchdog checks that sbd runs without a shared disk, watches Pacemaker and corosync, and
// has an active watchdog that is not softdog. It stores the watchdog's timeout in status. An error
// explains why the node might keep running after it has lost quorum.
func (n localNode) inspectWatchdog(status *api.SBDStatus) error {
	processes := n.sbdProcesses()
	config := n.readFile("etc/default/sbd") + "\n" + n.readFile("etc/sysconfig/sbd")
	switch {
	case processes["inquisitor"] == "":
		return errors.New("sbd is not running")
	case processes["watcher: Pacemaker"] == "" || processes["watcher: Cluster"] == "":
		return errors.New("sbd does not watch Pacemaker and corosync. Set SBD_PACEMAKER=yes")
	case len(processes) > 3 || sbdDisk.MatchString(config):
		return errors.New("sbd uses a shared disk, but Quorate can rely only on diskless SBD. With a disk, a node " +
			"can keep running after it loses quorum")
	case sbdDebugMode.MatchString(config):
		return errors.New("sbd runs in debug mode. Remove -Z from SBD_OPTS")
	}
	name := n.openWatchdog(processes["inquisitor"])
	if name == "" {
		return errors.New("sbd has no watchdog device open. Set SBD_WATCHDOG_DEV")
	}
	timeout, err := strconv.ParseUint(n.readFile("sys/class/watchdog", name, "timeout"), 10, 16)
	switch {
	case err != nil || n.readFile("sys/class/watchdog", name, "state") != "active":
		return fmt.Errorf("the kernel does not report the watchdog %s as active in /sys/class/watchdog", name)
	case n.readFile("sys/class/watchdog", name, "identity") == "Software Watchdog":
		return errors.New("sbd uses softdog, which cannot reset a hung kernel. Use a hardware or hypervisor watchdog")
	}
	status.WatchdogTimeout = fromMilliseconds(uint32(timeout) * 1000)
	return nil
}

// defaultSyncTimeout is the default of quorum.device.sync_timeout in milliseconds.
const defaultSyncTimeout = 30_000

// cmapLine matches a line of corosync-cmapctl, such as "quorum.two_node (u8) = 1".
var cmapLine = regexp.MustCompile(`(?m)^(\S+) \(\w+\) = (.*)$`)

// inspectCorosync checks that corosync uses a quorum device, and has no option that lets a node
// keep quorum without the witnesses. It stores corosync's membership and sync timeouts in status.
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
		value, _ := strconv.ParseUint(values[key], 10, 31) // An unset key counts as 0.
		return uint32(value)
	}
	for _, option := range []string{"two_node", "last_man_standing", "auto_tie_breaker"} {
		if number("quorum."+option) != 0 {
			return fmt.Errorf("the corosync option %s is set. With this option, an isolated node could keep quorum, "+
				"and SBD would not reset it", option)
		}
	}
	if values["quorum.device.model"] != "net" {
		return errors.New("corosync has no quorum device")
	}
	status.MembershipTimeout = fromMilliseconds(
		number("runtime.config.totem.token") + number("runtime.config.totem.consensus"),
	)
	status.SyncTimeout = fromMilliseconds(defaultSyncTimeout)
	if configured := number("quorum.device.sync_timeout"); configured != 0 {
		status.SyncTimeout = fromMilliseconds(configured)
	}
	return nil
}

// inspectPacemaker returns an error if a cluster property would let resources run on a node that
// has lost quorum or is not yet fenced. A property can have several values that Pacemaker rules
// select from, so every value is checked.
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
			//nolint:staticcheck // The message starts with a proper name.
			return errors.New(
				"Pacemaker has no-quorum-policy=ignore. After SBD resets an isolated node, the node could boot and " +
					"start its resources again. Choose another policy, such as no-quorum-policy=stop",
			)
		case p.Name == "maintenance-mode" && enabled:
			return errors.New("maintenance-mode is on in Pacemaker. Until you turn it off, resources can keep " +
				"running even if SBD and its watchdog are stopped")
		case (p.Name == "stonith-enabled" || p.Name == "fencing-enabled") && !enabled:
			return errors.New(p.Name + " is off, so Pacemaker does not wait for fencing")
		}
	}
	return nil
}

func fromMilliseconds(n uint32) api.Duration {
	return api.Duration(time.Duration(n) * time.Millisecond)
}
