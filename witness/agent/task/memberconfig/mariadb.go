package memberconfig

import (
	"context"

	"github.com/quorate/quorate/witness/agent/driver/mariadb"
)

// MariaDB configures how the agent connects to the local server.
type MariaDB struct {
	Socket       string `yaml:"socket"`
	User         string `yaml:"user"`
	PasswordFile string `yaml:"password_file"`
}

var (
	// mariaDBRoleSettings are replication positions, or are changed when the role changes.
	mariaDBRoleSettings = namePattern(`read_only event_scheduler gtid_(binlog|current|slave)_pos gtid_binlog_state
		rpl_semi_sync_master_(enabled|timeout|wait_no_slave|wait_point)
		rpl_semi_sync_slave_(enabled|kill_conn_timeout) slave_connections_needed_for_purge sql_slave_skip_counter`)
	// mariaDBHostSettings name a host or its files, or follow from its number of CPU cores.
	mariaDBHostSettings = namePattern(`server_id server_uid hostname bind_address port socket pid_file datadir
		report_(host|port) log_error log_bin_(basename|index) relay_log(_basename|_index|_info_file)?
		general_log_file slow_query_log_file log_slow_query_file aria_log_dir_path tmpdir slave_load_tmpdir
		ssl_(cert|key) thread_pool_size wsrep_(data_home_dir|node_name|node_address|start_position)`)
	// mariaDBPublicSettings never contain a secret, although they are text.
	mariaDBPublicSettings = namePattern(`version.* have_.* (character_set|collation)_[a-z]+ lc_[a-z_]+
		(system_)?time_zone (default_|default_tmp_|enforce_)?storage_engine (replicate|binlog)_[a-z_]*(db|table)
		slave_skip_errors slave_transaction_retry_errors innodb_(temp_)?data_file_path ssl_(ca|cipher)
		secure_file_priv plugin_dir`)
)

// readSettings returns the global variables of the server.
func (m *MariaDB) readSettings(ctx context.Context) (reading, error) {
	variables, err := mariadb.ReadVariables(ctx, m.Socket, m.User, m.PasswordFile)
	var r reading
	for _, v := range variables {
		if mariaDBRoleSettings.MatchString(v.Name) || mariaDBHostSettings.MatchString(v.Name) {
			continue
		}
		isHarmless := !v.IsText && !secretNamePattern.MatchString(v.Name)
		r.items = append(r.items, item{v.Name, v.Value, isHarmless || mariaDBPublicSettings.MatchString(v.Name)})
	}
	return r, err
}
