//go:build integration

package checks

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

var isFullRun = lab.IsFullRun()

// testEnv consists of three witnesses and a PostgreSQL server that pgBackRest and Barman back up.
type testEnv struct {
	*lab.WitnessCluster
	t   *testing.T
	db  *lab.Host
	dir string
}

// postgresUserCommand returns a command that runs a shell script as the user postgres, with the
// environment that the PostgreSQL tools and pgBackRest need.
func (env *testEnv) postgresUserCommand(script string) lab.Command {
	// The time zone is not UTC, because Barman writes local times.
	return lab.Command{
		User:     "postgres",
		Dir:      env.dir,
		Argv:     []string{"sh", "-ec", "PATH=" + lab.PostgresBinDir(env.t) + ":$PATH\n" + script},
		Combined: true,
		Env: []string{
			"PGHOST=" + env.dir,
			"PGBACKREST_STANZA=shop",
			"PGBACKREST_CONFIG=" + env.dir + "/pgbackrest.conf",
			"TZ=Asia/Tokyo",
		},
	}
}

// runShell runs a script on the database host and returns its output. It fails the test on an
// error.
func (env *testEnv) runShell(script string) string {
	env.t.Helper()
	return must.Get(env.db.Exec(env.t.Context(), env.postgresUserCommand(script)))(env.t)
}

func (env *testEnv) runSQL(text string) {
	env.runShell("psql -v ON_ERROR_STOP=1 <<'END'\n" + text + "\nEND")
}

// waitVerdict waits until the witnesses report the given verdict for a health check, and the
// results of the check contain all of wantTexts.
func (env *testEnv) waitVerdict(check, verdict string, wantTexts ...string) {
	env.t.Helper()
	began, seen := time.Now(), ""
	lab.WaitText(env.t, time.Minute, func(ctx context.Context) (string, error) {
		var body api.ChecksBody
		err := env.Get(ctx, "/v1/checks", &body)
		for _, c := range body.Checks {
			if c.Name == check {
				seen = fmt.Sprintf("%+v", c)
			}
		}
		return seen, err
	}, append(wantTexts, "Verdict:"+verdict)...)
	env.t.Logf("after %.1f s: %.330s", time.Since(began).Seconds(), seen)
}

const checksManifest = `
hosts: [{name: db, addresses: [IP]}, {name: other, addresses: [10.77.9.1]}]
clusters:
- {name: shop, kind: patroni, fencing: none, members: [{name: a, host: db}]}
- {name: crm, kind: patroni, fencing: none, members: [{name: a, host: other}]}
checks:
- {name: write, driver: postgres, interval: 1s, settings: {address: "IP:5432", database: postgres, password: change me}}
- {name: cert, driver: tls, settings: {address: "IP:5432", starttls: postgres, insecure: "true"}}
- {name: pgbackrest, driver: backup, cluster: shop, settings: {max_age: 10m}}
- {name: barman, driver: backup, cluster: crm, settings: {max_age: 10m}}
`

// TestRealServices checks the verdicts of the postgres, tls and backup checks against real
// services.
func TestRealServices(t *testing.T) {
	t.Parallel()
	testLab := lab.Open(t)
	env := &testEnv{t: t, db: testLab.AddHost(t, "db", 21), dir: filepath.Join(testLab.DataDir(), "db")}
	fill := strings.NewReplacer("DIR", env.dir, "IP", env.db.IP(), "BIN", lab.PostgresBinDir(t)).Replace
	env.db.Run(t, "install", "-d", "-o", "postgres", env.dir)
	lab.WriteFile(t, env.dir, "pgbackrest.conf", fill("[global]\nrepo1-path=DIR/repo\nlock-path=DIR/lock\n"+
		"log-level-file=off\ncompress-type=none\nrepo1-bundle=y\n[shop]\npg1-path=DIR/data\npg1-socket-path=DIR\n"))
	lab.WriteFile(t, env.dir, "barman.conf",
		fill("[barman]\nbarman_user=postgres\nbarman_home=DIR/barman\nlog_file=DIR/barman.log\npath_prefix=BIN\n"+
			"[crm]\nconninfo=host=DIR dbname=postgres\nbackup_method=local-rsync\narchiver=on\n"+
			"immediate_checkpoint=true\nbackup_options=concurrent_backup\n"))
	env.runShell(`initdb -N --wal-segsize=1 data; mkdir -p barman/crm/incoming
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3 -subj /CN=db -keyout data/server.key -out data/server.crt; chmod 600 data/server.key
echo 'host all quorate all scram-sha-256' >>data/pg_hba.conf
echo "fsync=off
ssl=on
listen_addresses='*'
unix_socket_directories='$PWD'
archive_mode=on
archive_command='cp %p $PWD/wal && mv $PWD/wal $PWD/barman/crm/incoming/%f && pgbackrest archive-push %p'" >>data/postgresql.conf
pg_ctl -D data -l log start; pgbackrest stanza-create`)
	env.WitnessCluster = testLab.StartWitnesses(t, lab.WitnessOptions{})
	env.WaitLeader(t)
	file := lab.WriteFile(t, t.TempDir(), "quorate.yaml", fill(checksManifest))
	lab.WaitText(t, 30*time.Second, func(ctx context.Context) (string, error) {
		out, _ := env.CtlWithInput(t, "", "config", "validate", "--online", "-f", file)
		return out, nil
	}, `check "write"`, "password authentication failed")

	env.runSQL(lab.ReadExample(t, "monitoring/check.sql"))
	env.Apply(t, fill(checksManifest))
	token := lab.WriteFile(t, t.TempDir(), "token", env.AddPrincipal(t, "agent", "admin").Token)
	env.Token = lab.ReadFile(t, token)
	startAgent := func() *lab.Process { // The agent inspects the backups when it starts.
		return env.db.MustStart(t, lab.Command{
			Argv: []string{
				lab.Build(t, "cmd/witness-agent"),
				"run",
				"--config",
				lab.WriteFile(t, t.TempDir(), "agent.yaml", fill(`tasks:
- {cluster: shop, host: db, pgbackrest: {stanza: shop, config: DIR/pgbackrest.conf}}
- {cluster: crm, host: db, barman: {server: crm, config: DIR/barman.conf}}
`)+fmt.Sprintf("witnesses: [%s]\ntoken_file: %s\nstate_dir: %s\n", env.URLs(), token, t.TempDir())),
			},
		})
	}
	if isFullRun {
		firstAgent := startAgent()
		env.waitVerdict("pgbackrest", "failing", "has no backup")
		env.waitVerdict("barman", "failing", "0 backups")
		firstAgent.Kill()
	}

	env.runShell(`pgbackrest backup --start-fast & b="barman -c barman.conf"; $b switch-wal --force --archive crm; ` +
		`$b backup --wait crm; wait $!`)
	startAgent()
	env.waitVerdict("pgbackrest", "passing")
	env.waitVerdict("barman", "passing")
	env.waitVerdict("write", "passing")
	env.waitVerdict("cert", "expiring")
	if !isFullRun {
		return
	}

	env.runSQL("ALTER ROLE quorate SET default_transaction_read_only = on")
	env.waitVerdict("write", "failing", "read-only")
	env.runSQL("ALTER ROLE quorate RESET ALL")
	env.waitVerdict("write", "passing")
	testLab.Cut(t, env.Nodes[1].Host, env.db)
	env.waitVerdict("write", "path", "no response")
	t.Log(env.Ctl(t, "check", "list"))
}
