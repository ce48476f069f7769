package galera

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
)

// These are provider options of Galera 4.
const (
	ignoreSplitBrain = "pc.ignore_sb"
	suspectTimeout   = "evs.suspect_timeout"
	inactiveTimeout  = "evs.inactive_timeout"
)

// minSuspectTimeout leaves the agent time to notice a failure before Galera acts on it.
const minSuspectTimeout = 3 * time.Second

func isOn(value string) bool {
	return slices.Contains([]string{"1", "on", "true", "yes"}, strings.ToLower(value))
}

// parsePeriod parses an ISO 8601 period of less than a day, such as PT7.5S. It returns 0 for any
// other text.
func parsePeriod(text string) time.Duration {
	period, _ := time.ParseDuration(strings.ToLower(strings.TrimPrefix(text, "PT")))
	return period
}

func parseProviderOptions(text string) values {
	options := values{}
	for option := range strings.SplitSeq(text, ";") {
		name, value, _ := strings.Cut(option, "=")
		options[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return options
}

// configuredTimeout returns the evs.suspect_timeout of the option files, or Galera's default.
func configuredTimeout(file values) string {
	return cmp.Or(parseProviderOptions(file["wsrep_provider_options"])[suspectTimeout], "PT5S")
}

// readOptionFiles returns the options for the server's next start.
func (c Config) readOptionFiles(ctx context.Context) (values, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	out, err := runCommand(ctx, append(c.withDefaultsFile("my_print_defaults"), "--mysqld"))
	if err != nil {
		return nil, fmt.Errorf("the server's option files cannot be read. Cause: %w", err)
	}
	return parseOptionFiles(out), nil
}

// parseOptionFiles parses the output of my_print_defaults. As in the server, the last value counts.
func parseOptionFiles(out string) values {
	file := values{}
	for line := range strings.Lines(out) {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "--"), "=")
		if !hasValue {
			value = "ON"
		}
		file[strings.TrimPrefix(strings.ReplaceAll(name, "-", "_"), "loose_")] = value
	}
	return file
}

// checkOptionFiles names the options with which a restarted node could commit without the vote, or
// could not use the vote.
func checkOptionFiles(file values) (unsafe []string) {
	provider := parseProviderOptions(file["wsrep_provider_options"])
	_, address, _ := strings.Cut(file["wsrep_cluster_address"], "gcomm://")
	nodes, parameters, _ := strings.Cut(address, "?")
	if !isOn(file["wsrep_on"]) {
		unsafe = append(unsafe, "the server would start without Galera. Set wsrep_on = ON in the option files")
	}
	// Galera treats the address 0.0.0.0 like an empty list.
	if nodes == "" || strings.HasPrefix(nodes, "0.0.0.0") || parameters != "" {
		unsafe = append(unsafe, "a restarted node could form its own cluster. Set wsrep_cluster_address to "+
			"gcomm://NODE1,NODE2, with no ?option=value suffix")
	}
	if isOn(file["wsrep_new_cluster"]) || isOn(provider["pc.bootstrap"]) {
		unsafe = append(unsafe, "a restarted node would form its own cluster. "+
			"Remove wsrep_new_cluster and pc.bootstrap from the option files")
	}
	if isOn(cmp.Or(provider["pc.recovery"], "true")) {
		unsafe = append(unsafe, "pc.recovery is on, so a fenced node could restart as its own primary component "+
			"(split-brain). Add pc.recovery=false to wsrep_provider_options in the option files. You do not need to "+
			"restart the server for this change")
	}
	if isOn(provider[ignoreSplitBrain]) {
		unsafe = append(unsafe, "both nodes could keep accepting writes after a partition. "+
			"Remove pc.ignore_sb from the option files")
	}
	if parsePeriod(configuredTimeout(file)) < minSuspectTimeout {
		unsafe = append(unsafe, "evs.suspect_timeout is too short. In a partition, both nodes could stop serving "+
			"before the witnesses have chosen one to continue. Set evs.suspect_timeout to at least PT3S (3 seconds) "+
			"in the server's option files")
	}
	return append(unsafe, checkQuorumOptions(provider, "in the option files")...)
}

// checkQuorumOptions names the provider options that give one node a quorum.
func checkQuorumOptions(provider values, where string) (unsafe []string) {
	const impact = "after a partition, a node could keep accepting writes without the witnesses' approval. "
	if cmp.Or(provider["pc.weight"], "1") != "1" {
		unsafe = append(unsafe, impact+"Unequal weights give one node a quorum on its own. Set pc.weight=1 "+where)
	}
	if isOn(provider["pc.ignore_quorum"]) {
		unsafe = append(unsafe, impact+"Set pc.ignore_quorum=false "+where)
	}
	return unsafe
}

// checkRunningServer checks the status and the variables of a server. An unsafe setting turns the
// tiebreaker off. A warning does not, because an outage would not protect any data in that case.
func checkRunningServer(server values) (unsafe, warnings []string) {
	unsafe = checkQuorumOptions(parseProviderOptions(server["wsrep_provider_options"]), "on the running server")
	if !isOn(server["wsrep_on"]) {
		unsafe = append(unsafe, "writes are not replicated. Set wsrep_on = ON on the running server")
	}
	if server.parseNumber("wsrep_cluster_size") > 2 {
		unsafe = append(unsafe, "the Galera cluster has more than two nodes, so the witnesses cannot act as its "+
			"tiebreaker. "+
			"If the third node is garbd, stop and disable garbd once witness-agent runs on both database nodes")
	}
	if flush := server["innodb_flush_log_at_trx_commit"]; flush != "1" && flush != "3" {
		warnings = append(warnings, "a power failure can lose acknowledged writes. "+
			"Set innodb_flush_log_at_trx_commit = 1")
	}
	// Crash recovery rolls back a transaction that is missing from the binary log.
	if isOn(server["log_bin"]) && server["sync_binlog"] != "1" {
		warnings = append(warnings, "a power failure can lose acknowledged writes. Set sync_binlog = 1")
	}
	return unsafe, warnings
}

// checkTables names the tables whose writes Galera does not replicate safely.
func (n *Node) checkTables(ctx context.Context) ([]string, error) {
	tables, err := queryValues(ctx, n.local, "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME), ENGINE "+
		"FROM information_schema.TABLES WHERE ENGINE <> 'InnoDB' "+
		"AND TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')")
	if len(tables) == 0 {
		return nil, err
	}
	return []string{"writes to non-InnoDB tables can be lost. Convert " +
		textutil.JoinFirst(textutil.SortedKeys(tables), 5) + " to InnoDB"}, nil
}

// Preflight describes every setting that can cause split-brain or lose writes, and changes nothing.
// An error means that the list is incomplete.
func (n *Node) Preflight(ctx context.Context) (problems []string, err error) {
	file, fileErr := n.config.readOptionFiles(ctx)
	if fileErr == nil {
		problems = checkOptionFiles(file)
	}
	server, err := queryValues(ctx, n.local, variablesQuery, statusQuery,
		"SELECT 'agent', IS_USED_LOCK('quorate-galera')")
	if err != nil {
		return problems, errors.Join(fileErr, fmt.Errorf("the server cannot be queried. Cause: %w", err))
	}
	seen := interpretServer(server)
	if isOn(seen.provider[ignoreSplitBrain]) && server["agent"] == "" { // An agent manages this option.
		problems = append(problems, "both nodes could keep accepting writes after a partition. "+
			"Set pc.ignore_sb=false on the running server")
	}
	if seen.reason != "" {
		problems = append(problems, seen.reason)
	}
	isFound, _ := n.config.hasServerProcess()
	if _, err := os.Stat(filepath.Join(n.config.DataDir, stateFile)); err != nil || !isFound {
		problems = append(problems, "the agent cannot find the server's process or its grastate.dat. "+
			"Check `datadir` in agent.yaml, and run the agent as root in the server's PID namespace")
	}
	tables, err := n.checkTables(ctx)
	return slices.Concat(problems, seen.unsafe, seen.warnings, tables), errors.Join(fileErr, err)
}
