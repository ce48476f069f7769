//go:build integration

package pairs

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// smallServer keeps the memory and disk use of a test server low.
const smallServer = `innodb_buffer_pool_size = 16M
innodb_log_file_size = 8M
aria_pagecache_buffer_size = 1M
key_buffer_size = 1M
innodb_use_native_aio = OFF
`

func deployMariaDB(t *testing.T) *deployment {
	return deployFromGuide(t, guide{examples: "mariadb", cluster: "shop"}, newMariaDB(""))
}

// mariadbService sets up MariaDB with the option file and the account of the guide. The embedded
// interface is nil, and stands for the methods that only the fault campaigns call.
type mariadbService struct {
	pairs.Service
	options string // These lines are added to the option file.
	apps    map[*pairs.Member]*sql.DB
}

func newMariaDB(options string) *mariadbService {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // It rejects only nil.
	return &mariadbService{options: options, apps: map[*pairs.Member]*sql.DB{}}
}

// SetUp creates the data directory and the configuration of a member, and returns the driver
// section for its agent.yaml.
func (s *mariadbService) SetUp(t testing.TB, m *pairs.Member) string {
	schema := lab.WriteFile(t, m.Dir, "schema.sql", "FLUSH PRIVILEGES;\n"+lab.ReadExample(t, "mariadb/account.sql")+`
CREATE DATABASE shop;
CREATE TABLE shop.t (n BIGINT PRIMARY KEY);
CREATE USER app@localhost;
GRANT ALL ON shop.* TO app@localhost;
`)
	lab.LocalHost(t).Run(t, "mariadb-install-db",
		"--defaults-file="+lab.WriteFile(t, m.Dir, "install.cnf", "[mariadbd]\n"+smallServer),
		"--user=root", "--datadir="+m.Dir+"/data", "--skip-test-db", "--extra-file="+schema)
	lab.WriteFile(t, m.Dir, "my.cnf", lab.ReadExample(t, "mariadb/90-pair.cnf")+smallServer+fmt.Sprintf(`user = root
datadir = %s/data
tmpdir = %[1]s
socket = %[1]s/socket
pid_file = %[1]s/pid
log_error = %[1]s/log
bind_address = %s
report_host = %[2]s
server_id = %d
%s`, m.Dir, m.Host.IP(), m.Name[0]-'a'+1, s.options))
	lab.WriteFile(t, m.Dir, "secret", "SECRET\n")
	lab.WriteFile(t, m.Dir, "start",
		fmt.Sprintf("setsid -f mariadbd --defaults-file=%s/my.cnf >>%[1]s/out 2>&1\n", m.Dir))
	s.apps[m] = openMariaDB(t, m, "app")
	return fmt.Sprintf("mariadb: {synchronous: true, replication: {user: replica, password_file: %s/secret}, "+
		"socket: %[1]s/socket, datadir: %[1]s/data, defaults_file: %[1]s/my.cnf, start: [sh, %[1]s/start]}", m.Dir)
}

func openMariaDB(t testing.TB, m *pairs.Member, user string) *sql.DB {
	db := must.Get(sql.Open("mysql", fmt.Sprintf("%s@unix(%s/socket)/shop?multiStatements=true", user, m.Dir)))(t)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// Write inserts a row on a member. Every error is reported as pairs.ErrRefused.
func (s *mariadbService) Write(ctx context.Context, m *pairs.Member, row int64) error {
	if _, err := s.apps[m].ExecContext(ctx, fmt.Sprintf("INSERT INTO t VALUES (%d)", row)); err != nil {
		return errors.Join(pairs.ErrRefused, err) // Only acknowledged writes matter here.
	}
	return nil
}

const orchestratorConfig = `{
	"ListenAddress": ":3000",
	"BackendDB": "sqlite",
	"SQLite3DataFile": "%s/orchestrator.db",
	"MySQLTopologyUser": "orc",
	"MySQLTopologyPassword": "orc",
	"MySQLTopologyUseMixedTLS": false,
	"MySQLConnectTimeoutSeconds": 1,
	"DiscoverByShowSlaveHosts": true,
	"HostnameResolveMethod": "none",
	"MySQLHostnameResolveMethod": "@@report_host",
	"InstancePollSeconds": 5,
	"RecoverMasterClusterFilters": ["*"],
	"ApplyMySQLPromotionAfterMasterFailover": true
}`

// orchestratorWarmUp is longer than the first three polls of orchestrator, during which it starts
// no recovery.
const orchestratorWarmUp = 17 * time.Second

// measureOrchestrator cuts the primary's power and returns the outage with orchestrator, in
// seconds. orchestrator runs at the third site as one process with SQLite, and fences nothing.
// Replication is asynchronous, because orchestrator would need longer to stop a semi-synchronous
// replica.
func measureOrchestrator(t *testing.T, program string) float64 {
	s := newServers(t)
	service := newMariaDB(
		"init_rpl_role = MASTER\nrpl_semi_sync_slave_enabled = OFF\ninnodb_flush_log_at_trx_commit = 1\n",
	)
	primary, replica := s.members[0], s.members[1]
	startServer := func(m *pairs.Member, statements string) {
		service.SetUp(t, m)
		m.Host.Run(t, "sh", m.Dir+"/start")
		root := openMariaDB(t, m, "root")
		lab.Wait(t, lab.DefaultTimeout, "the server on "+m.Name, root.PingContext)
		must.Get(root.ExecContext(t.Context(), statements))(t)
	}
	startServer(primary, "SET GLOBAL read_only = OFF; CREATE USER orc IDENTIFIED BY 'orc'; GRANT ALL ON *.* TO orc")
	startServer(replica,
		fmt.Sprintf(`CHANGE MASTER TO master_host = '%s', master_user = 'replica', master_password = 'SECRET',
		master_use_gtid = slave_pos, master_connect_retry = 1, master_ssl = 0; START SLAVE`, primary.Host.IP()))
	s.client = pairs.NewClient(t, service, writeInterval, s.members)

	h, dir := s.lab.AddHost(t, "orc", 11), s.lab.DataDir()
	s.wan.Place(t, sites[2], h)
	must.NoError(t, os.MkdirAll(dir+"/resources/templates", 0o755))
	config := lab.WriteFile(t, dir, "orchestrator.json", fmt.Sprintf(orchestratorConfig, dir))
	h.MustStart(t, lab.Command{Name: "orchestrator", Argv: []string{program, "--config", config, "--verbose", "http"}})
	query := func(action string, m *pairs.Member) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) {
			url := fmt.Sprintf("http://127.0.0.1:3000/api/%s/%s/3306", action, m.Host.IP())
			_, text, err := h.APIClient(10*time.Second, nil).Call(ctx, "GET", url, "", nil)
			return text, err
		}
	}
	lab.WaitText(t, lab.DefaultTimeout, query("discover", primary), "Instance discovered")
	lab.WaitText(t, lab.DefaultTimeout, query("instance", replica), `"ReplicationIOThreadRuning":true`,
		`"ReplicationDepth":1`)
	lab.Sleep(t, orchestratorWarmUp)
	s.waitRandomMoment(t, primary)
	return s.measureOutage(t, primary, func() { primary.Host.PowerOff(t) })
}
