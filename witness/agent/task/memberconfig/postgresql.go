package memberconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// PostgreSQL configures how the agent queries the local server with psql.
type PostgreSQL struct {
	SocketDir string `yaml:"socket_dir"`
	Port      uint16 `yaml:"port"`
	// User is both the system user that runs psql and the database role.
	User string `yaml:"user"`
}

// postgresQuery returns the JSON for [postgresResult].
//
// It reads reset_val, because the column "setting" depends on the session. For example, it shows
// the TCP keepalive settings as 0 on a Unix socket. Settings that are overridden for this role or
// database are omitted, because the server's own value is not visible. The slots are read through
// to_jsonb, because older servers lack some of the columns.
const postgresQuery = `SET search_path = pg_catalog; SELECT json_build_object(
  'privileged', pg_has_role('pg_read_all_settings', 'usage'),
  'in_recovery', pg_is_in_recovery(),
  'hot_standby_feedback', current_setting('hot_standby_feedback')::bool,
  'settings', (SELECT json_agg(json_build_object('name', name, 'value', reset_val, 'unit', unit, 'type', vartype,
      'pending_restart', pending_restart))
    FROM pg_settings WHERE source NOT IN ('client', 'user', 'database', 'database user')),
  'slots', (SELECT json_agg(json_build_object('name', slot_name, 'database', database, 'plugin', plugin,
      'active', active, 'temporary', temporary, 'failover', j->'failover', 'synced', j->'synced',
      'invalidated', coalesce(j->>'invalidation_reason', CASE WHEN j->>'wal_status' = 'lost' THEN 'wal_removed'
        WHEN j->>'conflicting' = 'true' THEN 'conflict with recovery' END)) ORDER BY slot_name)
    FROM pg_replication_slots s, to_jsonb(s) j WHERE slot_type = 'logical'))`

type postgresResult struct {
	api.PostgresReport
	Privileged bool              `json:"privileged"`
	Settings   []postgresSetting `json:"settings"`
}

// postgresSetting is a row of pg_settings.
type postgresSetting struct {
	Name           string `json:"name"`
	Value          string `json:"value"`
	Unit           string `json:"unit"`
	Type           string `json:"type"`
	PendingRestart bool   `json:"pending_restart"`
}

var (
	// postgresRoleSettings differ between a primary and a standby. Patroni sets most of them.
	postgresRoleSettings = namePattern(`in_hot_standby transaction_read_only primary_conninfo primary_slot_name
		recovery_target.* restore_command recovery_end_command archive_cleanup_command recovery_min_apply_delay
		promote_trigger_file synchronous_standby_names synchronized_standby_slots hot_standby_feedback`)
	// postgresHostSettings name a host or its files.
	postgresHostSettings = namePattern(`listen_addresses port unix_socket_directories data_directory config_file
		hba_file ident_file external_pid_file ssl_cert_file ssl_key_file log_directory log_filename cluster_name
		syslog_ident bonjour_name stats_temp_directory`)
	// postgresDerivedSettings follow from other settings, or describe the agent's own session.
	postgresDerivedSettings = namePattern(`server_version_num shared_memory_size.* num_os_semaphores
		application_name client_encoding transaction_isolation transaction_deferrable`)
	// postgresPublicSettings never contain a secret, despite their type or their name.
	postgresPublicSettings = namePattern(`server_version server_encoding DateStyle TimeZone lc_[a-z]+ search_path
		default_(table_access_method|tablespace|text_search_config) temp_tablespaces timezone_abbreviations
		(local|session|shared)_preload_libraries archive_library dynamic_library_path jit_provider
		log_(destination|line_prefix|timezone) ssl_(ca_file|ciphers|crl_file|ecdh_curve|library)
		unix_socket_group password_encryption`)
)

// readSettings returns the settings with which the server runs, and its logical replication slots.
func (p *PostgreSQL) readSettings(ctx context.Context) (reading, error) {
	argv := []string{
		"env", "--chdir=/", "PGCLIENTENCODING=UTF8", "psql", "-XAtqw", "--host=" + p.SocketDir,
		fmt.Sprint("--port=", p.Port), "--username=" + p.User, "--dbname=postgres", "--command=" + postgresQuery,
	}
	if os.Geteuid() == 0 {
		u, err := user.Lookup(p.User)
		if err != nil {
			return reading{}, err
		}
		argv = hook.AsUser(u, argv)
	}
	out, err := hook.Output(ctx, argv...)
	if err != nil {
		return reading{}, fmt.Errorf("psql failed: %w", err)
	}
	return parsePostgresResult(out)
}

// parsePostgresResult converts the result of postgresQuery.
func parsePostgresResult(out string) (reading, error) {
	var result postgresResult
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		return reading{}, fmt.Errorf("the output of psql is invalid: %w", err)
	}
	if !result.Privileged {
		return reading{}, errors.New("the database role cannot see all settings. Grant it pg_read_all_settings")
	}
	var r reading
	if len(result.Slots) <= api.MaxReportedSlots { // An incomplete list would hide slots.
		r.postgres = &result.PostgresReport
	}
	for _, s := range result.Settings {
		differsByNature := postgresRoleSettings.MatchString(s.Name) || postgresHostSettings.MatchString(s.Name)
		if differsByNature || postgresDerivedSettings.MatchString(s.Name) {
			continue
		}
		isHarmless := s.Type != "string" && !secretNamePattern.MatchString(s.Name)
		r.items = append(r.items,
			item{s.Name, s.formatValue(), isHarmless || postgresPublicSettings.MatchString(s.Name)})
	}
	return r, nil
}

// formatValue returns the value with its unit. It marks a value that the next restart will change,
// because a failover often involves a restart.
func (s *postgresSetting) formatValue() string {
	value := s.Value
	if number, err := strconv.ParseFloat(value, 64); err == nil && number > 0 {
		// A unit such as 8kB is the size of a block.
		if blockSize, err := strconv.Atoi(strings.TrimSuffix(s.Unit, "kB")); err == nil {
			value = fmt.Sprintf("%.0fkB", number*float64(blockSize))
		} else {
			value += s.Unit
		}
	}
	if s.PendingRestart {
		value += " (pending restart)"
	}
	return value
}
