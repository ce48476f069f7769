//go:build integration

package hardware

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/task/pgbackrest"
	"github.com/quorate/quorate/witness/api"
)

const (
	pgBackRestConfig = `[global]
repo1-path=DIR/repo
lock-path=DIR/lock
log-level-file=off
compress-type=none
repo1-bundle=y
start-fast=y
[shop]
pg1-path=DIR/data
pg1-socket-path=DIR
`
	barmanConfig = `[barman]
barman_user=postgres
barman_home=DIR/barman
log_file=DIR/barman.log
path_prefix=BIN
[crm]
conninfo=host=DIR dbname=postgres
backup_method=local-rsync
archiver=on
immediate_checkpoint=true
backup_options=concurrent_backup
`
	startDatabase = `initdb -N --wal-segsize=1 data; mkdir -p barman/crm/incoming
echo "fsync=off
listen_addresses=''
unix_socket_directories='$PWD'
archive_mode=on
archive_command='cp %p $PWD/wal && mv $PWD/wal $PWD/barman/crm/incoming/%f && pgbackrest archive-push %p'" >>data/postgresql.conf
pg_ctl -D data -l log start; pgbackrest stanza-create; barman -c barman.conf switch-wal --force --archive crm`

	// Neither cluster has a backup check, because the tier alone must be enough.
	retentionManifest = `tiers: [{name: gold, backup_retention: 35d}]
hosts: [{name: db, addresses: [IP]}, {name: other, addresses: [10.77.9.1]}]
clusters:
- {name: shop, kind: patroni, tier: gold, fencing: none, members: [{name: a, host: db}]}
- {name: crm, kind: patroni, tier: gold, fencing: none, members: [{name: a, host: other}]}
`
	agentConfig = `tasks:
- {cluster: shop, host: db, pgbackrest: {stanza: shop, config: DIR/pgbackrest.conf}}
- {cluster: crm, host: db, barman: {server: crm, config: DIR/barman.conf}}
`
)

// TestBackupRetention backs up one database with pgBackRest as the cluster shop, and with Barman as
// the cluster crm.
func TestBackupRetention(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	db, dir := l.AddHost(t, "db", 21), filepath.Join(l.DataDir(), "db")
	fill := strings.NewReplacer("DIR", dir, "IP", db.IP(), "BIN", lab.PostgresBinDir(t)).Replace
	db.Run(t, "install", "-d", "-o", "postgres", dir)
	tool := &pgbackrest.Config{
		Stanza:     "shop",
		ConfigFile: lab.WriteFile(t, dir, "pgbackrest.conf", fill(pgBackRestConfig)),
	}
	must.Equal(t, len(tool.ValidationErrors()), 0)
	lab.WriteFile(t, dir, "barman.conf", fill(barmanConfig))
	runShell := func(script string) {
		t.Helper()
		must.Get(db.Exec(t.Context(), lab.Command{
			User:     "postgres",
			Dir:      dir,
			Argv:     []string{"sh", "-ec", "PATH=" + lab.PostgresBinDir(t) + ":$PATH\n" + script},
			Combined: true,
			Env:      []string{"PGHOST=" + dir, "PGBACKREST_STANZA=shop", "PGBACKREST_CONFIG=" + tool.ConfigFile},
		}))(t)
	}
	reportNow := func() api.BackupReport { return must.Get(tool.Report(t.Context(), time.Now()))(t) }
	runShell(startDatabase)
	runShell("pgbackrest backup --type=full; pgbackrest backup --type=incr; barman -c barman.conf backup --wait crm")

	wc := startWitnesses(t, l)
	wc.Apply(t, fill(retentionManifest))
	token := lab.WriteFile(t, t.TempDir(), "token", wc.AddPrincipal(t, "agent", "admin").Token)
	startAgent := func() *lab.Process { // The agent inspects the backups when it starts.
		config := fill(agentConfig) +
			fmt.Sprintf("witnesses: [%s]\ntoken_file: %s\nstate_dir: %s\n", wc.URLs(), token, t.TempDir())
		file := lab.WriteFile(t, t.TempDir(), "agent.yaml", config)
		return db.MustStart(t, lab.Command{Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", file}})
	}
	waitCtl(t, wc, "cluster backups shop", "Newest backup: unknown", "Retention: unknown")
	agent := startAgent()
	waitCtl(t, wc, "cluster backups shop", "Retention: young", "retention of 35 days", "no restore drill has succeeded")
	waitMetrics(t, wc, `quorate_cluster_backup_retention{cluster="shop",status="young"} 1`,
		`quorate_cluster_backup_retention{cluster="crm",status="short"} 1`)
	must.Equal(t, strings.Contains(wc.Ctl(t, "alert", "list", "-o", "json"), "backup-retention-short"), false)
	young := reportNow()
	must.Equal(t, strings.HasPrefix(young.Label, young.OldestLabel+"_"), true, young)

	// Each tool now keeps only its newest backup.
	agent.Kill()
	runShell(`pgbackrest backup --type=full --repo1-retention-full=1
barman -c barman.conf backup --wait crm; barman -c barman.conf delete crm oldest`)
	must.Equal(t, reportNow().History, api.HistoryExpired, "pgBackRest's history shows the expiry")
	startAgent()
	waitCtl(t, wc, "cluster backups shop", "Retention: expires-early")
	waitCtl(t, wc, "cluster backups crm", "Retention: expires-early")
	waitCtl(t, wc, "alert list -o json", "backup-retention-short/shop", "backup-retention-short/crm")

	wc.Apply(t, "tiers: [{name: gold, backup_retention: 1s}]")
	waitCtl(t, wc, "cluster backups shop", "Retention: met")
	waitNoAlert(t, wc, "backup-retention-short")

	// A backup whose WAL is missing is still listed by pgBackRest, but cannot be restored.
	runShell("rm -r repo/archive/shop/*-1/0*")
	must.Equal(t, reportNow().OldestLabel, "")
}
