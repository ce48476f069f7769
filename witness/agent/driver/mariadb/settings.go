package mariadb

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver"
)

// unsupportedError names a server that the driver does not manage. It wraps [driver.ErrRefused], so
// that the agent leaves the server running.
type unsupportedError string

func (e unsupportedError) Error() string {
	return string(e) + ", which is not supported. Use MariaDB 10.11 or later with standard replication"
}

func (unsupportedError) Unwrap() error { return driver.ErrRefused }

const errGalera = unsupportedError("the server is a Galera node (wsrep_on)")

// isOtherProduct reports whether a version string is known and is not that of MariaDB.
func isOtherProduct(version string) bool {
	return version != "" && !strings.Contains(version, "MariaDB")
}

// checkSupported returns an [unsupportedError] unless the global variables are those of MariaDB
// 10.11 or later without Galera.
func checkSupported(vars row) error {
	switch version := vars["version"]; {
	case isOtherProduct(version):
		return unsupportedError("the server is Oracle MySQL or Percona Server " + version)
	case isOlderThan(version, 10, 11, 0):
		return unsupportedError("the server is MariaDB version " + version)
	case vars["wsrep_on"] == "ON":
		return errGalera
	}
	return nil
}

// recommendedSettings lists the settings that cause a warning if they have none of the given
// values.
var recommendedSettings = []struct {
	name   string
	values []string // The first value is the recommended one.
	risk   string
}{
	{"gtid_strict_mode", []string{"ON"}, "Diverged data can go unnoticed"},
	{"sync_binlog", []string{"1"}, "A power loss can remove commits from the binary log"},
	{"innodb_flush_log_at_trx_commit", []string{"3", "1"}, "Acknowledged commits can be lost in a power failure"},
}

// parseOptions parses the output of my_print_defaults, and spells the options like global
// variables: names get underscores, values are in upper case, and Boolean options become ON or OFF.
// The last occurrence of an option wins.
func parseOptions(out string) row {
	file := row{}
	for line := range strings.Lines(out) {
		name, value, hasValue := strings.Cut(strings.TrimSpace(line), "=")
		name = strings.TrimPrefix(name, "--")
		name = strings.ReplaceAll(name, "-", "_")
		name = strings.TrimPrefix(name, "loose_")
		switch value = strings.ToUpper(value); {
		case !hasValue && (name == "skip_read_only" || name == "disable_read_only"):
			name = "read_only"
			value = "OFF"
		case !hasValue, value == "1", value == "TRUE":
			value = "ON"
		case value == "0", value == "FALSE":
			value = "OFF"
		}
		file[name] = value
	}
	return file
}

// truncatesBinlogOnRecovery reports whether, with the options in file, crash recovery removes
// uncommitted transactions from the binary log. init_rpl_role=SLAVE has that effect, and so did
// rpl_semi_sync_slave_enabled up to MariaDB 10.11.8.
func truncatesBinlogOnRecovery(file row, version string) bool {
	if file["init_rpl_role"] == "SLAVE" {
		return true
	}
	return file["rpl_semi_sync_slave_enabled"] == "ON" && isOlderThan(version, 10, 11, 9)
}

// isOlderThan reports whether version is below the given major, minor and patch numbers.
func isOlderThan(version string, than ...int) bool {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]) // An unreadable version counts as old.
	return slices.Compare(v, than) < 0
}

// unsafeStartOptions returns a message for each option that would let the server write after a
// start, before the agent has promoted it.
func unsafeStartOptions(file row) (problems []string) {
	if cmp.Or(file["read_only"], "OFF") == "OFF" {
		problems = append(problems, "The server is configured to start writable, so it could become a second "+
			"primary. Add read_only=ON to its option file")
	}
	if scheduler := cmp.Or(file["event_scheduler"], "OFF"); scheduler != "OFF" && scheduler != "DISABLED" {
		problems = append(problems,
			"MariaDB's option file enables event_scheduler, so events would run even on a replica. Remove that "+
				"option, and set `event_scheduler: true` in agent.yaml instead. The agent then enables the scheduler "+
				"only on the primary")
	}
	return problems
}

// disqualifyingSettings returns a message for each setting with which a server cannot be the
// primary.
func disqualifyingSettings(st serverState) (problems []string) {
	for _, name := range []string{"log_bin", "log_slave_updates"} {
		if st.vars[name] != "ON" {
			problems = append(problems, name+" is off, so other members cannot replicate all data from this server. "+
				"Enable "+name+" in the option file and restart the server")
		}
	}
	for _, name := range []string{"innodb_read_only", "tx_read_only"} {
		if st.vars[name] == "ON" {
			problems = append(problems, "The server cannot commit because "+name+" is ON. Turn it off")
		}
	}
	if len(st.connectionNames) > 1 {
		problems = append(problems, errSeveralSources(st).Error())
	}
	return problems
}

// errSeveralSources returns the error for a server with more than one replication connection.
func errSeveralSources(st serverState) error {
	return fmt.Errorf("multi-source replication is not supported. The server has the connections '%s'. Keep one "+
		"connection, and remove each of the others with STOP SLAVE 'name'; RESET SLAVE 'name' "+
		"ALL", strings.Join(st.connectionNames, "', '"))
}

// settingWarnings returns a warning for each questionable setting. file holds the options from the
// option files, and is nil if those cannot be read.
func (c Config) settingWarnings(st serverState, file row) (warnings []string) {
	if file != nil {
		warnings = unsafeStartOptions(file)
		if file["skip_slave_start"] != "ON" {
			warnings = append(warnings,
				"skip_slave_start is not enabled. After a restart, replication would start before the agent has "+
					"checked for diverged data. Add skip_slave_start=ON to the option file")
		}
	}
	for _, r := range recommendedSettings {
		if value := st.vars[r.name]; !slices.Contains(r.values, value) {
			warnings = append(warnings,
				fmt.Sprintf("%s because %s is %s. Set %[2]s=%[4]s", r.risk, r.name, value, r.values[0]))
		}
	}
	if truncatesBinlogOnRecovery(file, st.vars["version"]) && st.vars["innodb_flush_log_at_trx_commit"] == "1" {
		warnings = append(warnings, "innodb_flush_log_at_trx_commit=1 is unsafe with init_rpl_role=SLAVE. Crash "+
			"recovery can roll back acknowledged commits. Set innodb_flush_log_at_trx_commit=3")
	}
	if st.vars["event_scheduler"] == "ON" && !c.EventScheduler {
		warnings = append(warnings, "The event scheduler is on, but would be off after a failover. Set "+
			"`event_scheduler: true` in agent.yaml, so that the agent turns the scheduler on for each new primary")
	}
	if st.vars["event_scheduler"] == "DISABLED" && c.EventScheduler {
		warnings = append(warnings,
			"Scheduled events cannot run on this server. Remove event_scheduler=DISABLED from the option file and "+
				"restart the server")
	}
	doesNotAcknowledge := st.isIOThreadRunning() && st.vars["rpl_semi_sync_slave_enabled"] == "OFF"
	if c.Synchronous && doesNotAcknowledge {
		warnings = append(warnings,
			"This replica cannot be synchronous, because it does not acknowledge commits. "+
				"Set rpl_semi_sync_slave_enabled=ON and restart the replication I/O thread")
	}
	return warnings
}
