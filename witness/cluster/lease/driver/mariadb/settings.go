package mariadb

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// wanted are the settings that a member must run with; any of the values will do, and the first is advised.
var wanted = []struct {
	name   string
	values []string
	or     string
}{
	{"log_bin", []string{"ON"}, "nobody can follow it"},
	{"log_slave_updates", []string{"ON"}, "it cannot hand on what it has received"},
	{"gtid_strict_mode", []string{"ON"}, "a fork goes unnoticed"},
	{"sync_binlog", []string{"1"}, "a power loss forks it"},
	{"innodb_flush_log_at_trx_commit", []string{"3", "1"}, "a power loss takes rows that its position counts"},
	{"slave_skip_errors", []string{"OFF"}, "it is no true copy"},
	{"wsrep_on", []string{"OFF", ""}, "it belongs to Galera"},
}

// filters make a replica count transactions that it has not applied.
var filters = []string{
	"replicate_do_db", "replicate_ignore_db", "replicate_do_table", "replicate_ignore_table", "replicate_wild_do_table", "replicate_wild_ignore_table",
}

// parseOptions reads what my_print_defaults prints. Names get underscores, and switches the values ON and OFF.
func parseOptions(out string) row {
	file := row{}
	for line := range strings.Lines(out) {
		name, value, valued := strings.Cut(strings.TrimSpace(line), "=")
		name = strings.TrimPrefix(strings.ReplaceAll(strings.TrimPrefix(name, "--"), "-", "_"), "loose_")
		switch value = strings.ToUpper(value); {
		case !valued && (name == "skip_read_only" || name == "disable_read_only"):
			name, value = "read_only", "OFF"
		case !valued, value == "1", value == "TRUE":
			value = "ON"
		case value == "0", value == "FALSE":
			value = "OFF"
		}
		file[name] = value
	}
	return file
}

// truncates says whether the server, after a crash, drops from its binary log what its engine had not committed. Up to 10.11.8
// the second option did that, since then the first.
func truncates(file row, version string) bool {
	return file["init_rpl_role"] == "SLAVE" || file["rpl_semi_sync_slave_enabled"] == "ON" && older(version, 10, 11, 9)
}

func older(version string, than ...int) bool {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]) // what is no version is old
	return slices.Compare(v, than) < 0
}

// unsafeAtStart names what would let the server write before the agent has a say.
func unsafeAtStart(file row) (faults []string) {
	if cmp.Or(file["read_only"], "OFF") == "OFF" {
		faults = append(faults, "put read_only=ON into its option file, or it starts as a second primary")
	}
	if file["skip_slave_start"] != "ON" {
		faults = append(faults, "put skip_slave_start=ON into its option file, or it follows before its copy is checked")
	}
	if cmp.Or(file["event_scheduler"], "OFF") != "OFF" {
		faults = append(faults, "take event_scheduler out of its option file, or events write on a replica; the agent has events: true")
	}
	return faults
}

// unsafe names the settings with which the promises do not hold, each with its remedy. writers are the accounts of other
// machines that read_only does not bind.
func (c Config) unsafe(vars, file row, writers []string) []string {
	if !strings.Contains(vars["version"], "MariaDB") || older(vars["version"], 10, 11, 0) {
		return []string{"it is " + vars["version"] + ": upgrade to MariaDB 10.11 or later"}
	}
	faults := unsafeAtStart(file)
	for _, w := range wanted {
		if !slices.Contains(w.values, vars[w.name]) {
			faults = append(faults, fmt.Sprintf("set %s=%s, or %s", w.name, w.values[0], w.or))
		}
	}
	if truncates(file, vars["version"]) && vars["innodb_flush_log_at_trx_commit"] == "1" {
		faults = append(faults, "set innodb_flush_log_at_trx_commit=3, or init_rpl_role=SLAVE takes acknowledged commits back after a crash")
	}
	for _, name := range filters {
		if vars[name] != "" {
			faults = append(faults, "remove "+name+", or it is no true copy")
		}
	}
	for _, name := range []string{"binlog_do_db", "binlog_ignore_db"} {
		if file[name] != "" {
			faults = append(faults, "remove "+name+", or its replica is no true copy")
		}
	}
	if vars["event_scheduler"] == "ON" && !c.Events {
		faults = append(faults, "give the agent events: true, or events end with the next failover")
	}
	for _, account := range writers {
		if !slices.Contains(c.Administrators, strings.ReplaceAll(account, "'", "")) {
			faults = append(faults, "REVOKE READ_ONLY ADMIN ON *.* FROM "+account+" or list it in administrators, as it can write on a replica")
		}
	}
	return faults
}
