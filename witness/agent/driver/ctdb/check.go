package ctdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver/ctdb/permit"
)

// maxBanSeconds is the longest RecoveryBanPeriod that causes no warning.
const maxBanSeconds = 60

// Findings is the result of a preflight check. Each text has the impact and the next step.
type Findings struct {
	// Errors name settings with which the agent neither starts CTDB nor lets the node lead.
	Errors   []string `json:"errors"`
	Warnings []string `json:"warnings"`
}

func (f *Findings) addError(format string, args ...any) {
	f.Errors = append(f.Errors, fmt.Sprintf(format, args...))
}

func (f *Findings) addWarning(format string, args ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, args...))
}

// CheckSettings checks the CTDB configuration in dir. It only reads files.
func CheckSettings(dir string) Findings {
	f := Findings{Errors: []string{}, Warnings: []string{}}
	settings := f.readSettings(filepath.Join(dir, "ctdb.conf"))
	lock := cmp.Or(settings["cluster/cluster lock"], settings["cluster/recovery lock"])
	if !isOwnLockHelper(lock) {
		f.addError("CTDB does not use Quorate's cluster lock, so it can elect a leader without the witnesses. "+
			"Set `cluster lock = !/usr/sbin/witness-agent ctdb-lock` under [cluster] in %s/ctdb.conf", dir)
	} else if program := strings.Fields(lock[1:])[0]; !isExecutable(program) {
		f.addError("CTDB cannot run its lock helper. Correct the path %s in %s/ctdb.conf", program, dir)
	}
	f.checkEventScripts(filepath.Join(dir, "events", "legacy"))
	f.checkTunables(filepath.Join(dir, "ctdb.tunables"))
	if disabled := strings.ToLower(settings["failover/disabled"]); disabled == "true" || disabled == "yes" {
		f.addWarning("IP failover is disabled, so CTDB would not move the public addresses of a failed node. "+
			"Remove `disabled` under [failover] in %s/ctdb.conf", dir)
	}
	if _, err := os.Stat(filepath.Join(dir, "public_addresses")); err != nil {
		f.addWarning("CTDB has no public addresses, so it cannot move clients away from an isolated node. Create "+
			"%s/public_addresses", dir)
	}
	return f
}

// CheckSamba adds the findings about smb.conf. It does nothing on a gateway without Samba.
func (f *Findings) CheckSamba(ctx context.Context) {
	out, err := exec.CommandContext(ctx, "testparm", "--suppress-prompt", "--parameter-name=clustering").Output()
	switch {
	case errors.Is(err, exec.ErrNotFound):
	case err != nil:
		f.addWarning("smb.conf was not checked, because testparm failed. Run `testparm`. Cause: %v", err)
	case !strings.EqualFold(strings.TrimSpace(string(out)), "yes"):
		f.addWarning("clustering is off in Samba, so the nodes do not share locks and SMB clients could corrupt " +
			"files. Set `clustering = yes` in smb.conf, unless this node serves only NFS")
	}
}

func isOwnLockHelper(lock string) bool {
	command, isHelper := strings.CutPrefix(lock, "!")
	words := strings.Fields(command)
	return isHelper && len(words) == 2 && words[1] == "ctdb-lock"
}

func isExecutable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o100 != 0
}

// checkEventScripts checks which script adds the public addresses. CTDB runs every executable one.
func (f *Findings) checkEventScripts(dir string) {
	if isExecutable(filepath.Join(dir, "10.interface.script")) {
		f.addError("the event script 10.interface is enabled, and assigns addresses without asking the agent. Two " +
			"nodes could serve the same public address after a partition. Stop CTDB, and run `ctdb event script " +
			"disable legacy 10.interface`")
	}
	if !isExecutable(filepath.Join(dir, "10.quorate.script")) {
		f.addError("10.quorate.script is missing or not executable, so the agent cannot manage the public addresses. "+
			"Copy the script from docs/guides/samba-ctdb.md to %s, and make it executable", dir)
	}
	for _, name := range []string{"11.natgw", "91.lvs"} {
		if isExecutable(filepath.Join(dir, name+".script")) {
			f.addWarning("the event script %s assigns an IP address that the agent does not manage. Two nodes could "+
				"both have that address after a partition. Unless you need that script, run `ctdb event script "+
				"disable legacy %[1]s`", name)
		}
	}
}

// checkTunables compares CTDB's timeouts with the permits. The defaults are from ctdb-tunables(7).
func (f *Findings) checkTunables(path string) {
	settings := f.readSettings(path)
	get := func(name string, byDefault float64) float64 {
		text, isSet := settings["/"+strings.ToLower(name)]
		value, err := strconv.ParseUint(text, 0, 32)
		if err == nil {
			return float64(value)
		} else if isSet {
			f.addError("%s is not a whole number. Correct it in %s", name, path)
		}
		return byDefault
	}
	if get("KeepaliveInterval", 5)*get("KeepaliveLimit", 5) < permit.Reservation.Seconds() {
		f.addError("CTDB's keepalive timeout is too short. CTDB could discard the file locks of an isolated node "+
			"that still serves clients. Raise KeepaliveInterval * KeepaliveLimit to at least 8 seconds in %s", path)
	}
	if get("TakeoverTimeout", 9) <= takeTimeout.Seconds() {
		f.addWarning("TakeoverTimeout is too short. CTDB may ban a node that is still taking over a public address. "+
			"Set TakeoverTimeout=30 in %s", path)
	}
	if get("EventScriptTimeout", 30) <= takeTimeout.Seconds() {
		f.addWarning("EventScriptTimeout is too short. CTDB may ban a node that is still taking over a public "+
			"address. Set EventScriptTimeout=30 in %s", path)
	}
	if get("RecoveryBanPeriod", 300) > maxBanSeconds {
		f.addWarning("RecoveryBanPeriod is too long. A banned node is unavailable for failover during that period. "+
			"Set RecoveryBanPeriod=30 in %s", path)
	}
}

// readSettings reads an INI file, which may be missing. The keys are "section/name" in lower case.
func (f *Findings) readSettings(path string) map[string]string {
	raw, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.addError("CTDB's settings cannot be checked. Make the file readable. Cause: %v", err)
	}
	settings := map[string]string{}
	section := ""
	for line := range strings.Lines(string(raw)) {
		line = strings.Join(strings.Fields(line), " ")
		if strings.HasPrefix(line, "[") {
			section, _, _ = strings.Cut(line[1:], "]")
		} else if name, value, ok := strings.Cut(line, "="); ok {
			// The name in a comment starts with the comment sign, so it matches no setting.
			settings[strings.ToLower(section+"/"+strings.TrimSpace(name))] = strings.TrimSpace(value)
		}
	}
	return settings
}
