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

var full = lab.IsFullRun()

// rig is three witnesses, and a PostgreSQL that pgBackRest and Barman keep backups of.
type rig struct {
	*lab.WitnessCluster
	t   *testing.T
	db  *lab.Host
	dir string
}

func (r *rig) command(script string) lab.Command {
	// Barman writes local times.
	return lab.Command{User: "postgres", Dir: r.dir, Argv: []string{"sh", "-ec", "PATH=" + lab.PostgresBinDir(r.t) + ":$PATH\n" + script}, Combined: true, Env: []string{
		"PGHOST=" + r.dir, "PGBACKREST_STANZA=shop", "PGBACKREST_CONFIG=" + r.dir + "/pgbackrest.conf", "TZ=Asia/Tokyo",
	}}
}

func (r *rig) sh(script string) string {
	r.t.Helper()
	return must.Get(r.db.Exec(r.t.Context(), r.command(script)))(r.t)
}

func (r *rig) sql(text string) { r.sh("psql -v ON_ERROR_STOP=1 <<'END'\n" + text + "\nEND") }

// finds waits for a verdict, and for texts in the results.
func (r *rig) finds(check, verdict string, says ...string) {
	r.t.Helper()
	began, seen := time.Now(), ""
	lab.WaitText(r.t, time.Minute, func(ctx context.Context) (string, error) {
		var body api.ChecksBody
		err := r.Get(ctx, "/v1/checks", &body)
		for _, c := range body.Checks {
			if c.Name == check {
				seen = fmt.Sprintf("%+v", c)
			}
		}
		return seen, err
	}, append(says, "Verdict:"+verdict)...)
	r.t.Logf("after %.1f s: %.330s", time.Since(began).Seconds(), seen)
}

const declared = `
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

func TestRealServices(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	r := &rig{t: t, db: l.AddHost(t, "db", 21), dir: filepath.Join(l.DataDir(), "db")}
	fill := strings.NewReplacer("DIR", r.dir, "IP", r.db.IP(), "BIN", lab.PostgresBinDir(t)).Replace
	r.db.Run(t, "install", "-d", "-o", "postgres", r.dir)
	lab.WriteFile(t, r.dir, "pgbackrest.conf", fill("[global]\nrepo1-path=DIR/repo\nlock-path=DIR/lock\nlog-level-file=off\ncompress-type=none\nrepo1-bundle=y\n[shop]\npg1-path=DIR/data\npg1-socket-path=DIR\n"))
	lab.WriteFile(t, r.dir, "barman.conf", fill("[barman]\nbarman_user=postgres\nbarman_home=DIR/barman\nlog_file=DIR/barman.log\npath_prefix=BIN\n"+
		"[crm]\nconninfo=host=DIR dbname=postgres\nbackup_method=local-rsync\narchiver=on\nimmediate_checkpoint=true\nbackup_options=concurrent_backup\n"))
	r.sh(`initdb -N --wal-segsize=1 data; mkdir -p barman/crm/incoming
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3 -subj /CN=db -keyout data/server.key -out data/server.crt; chmod 600 data/server.key
echo 'host all quorate all scram-sha-256' >>data/pg_hba.conf
echo "fsync=off
ssl=on
listen_addresses='*'
unix_socket_directories='$PWD'
archive_mode=on
archive_command='cp %p $PWD/wal && mv $PWD/wal $PWD/barman/crm/incoming/%f && pgbackrest archive-push %p'" >>data/postgresql.conf
pg_ctl -D data -l log start; pgbackrest stanza-create`)
	r.WitnessCluster = l.StartWitnesses(t, lab.WitnessOptions{})
	r.WaitLeader(t)
	file := lab.WriteFile(t, t.TempDir(), "quorate.yaml", fill(declared))
	lab.WaitText(t, 30*time.Second, func(ctx context.Context) (string, error) {
		out, _ := r.CtlWithInput(t, "", "config", "validate", "--online", "-f", file)
		return out, nil
	}, `check "write"`, "password authentication failed")

	r.sql(lab.ReadExample(t, "monitoring/check.sql"))
	r.Apply(t, fill(declared))
	token := lab.WriteFile(t, t.TempDir(), "token", r.AddPrincipal(t, "agent", "admin").Token)
	r.Token = lab.ReadFile(t, token)
	agent := func() *lab.Process { // it looks at its start
		return r.db.MustStart(t, lab.Command{Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", lab.WriteFile(t, t.TempDir(), "agent.yaml", fill(`tasks:
- {cluster: shop, host: db, pgbackrest: {stanza: shop, config: DIR/pgbackrest.conf}}
- {cluster: crm, host: db, barman: {server: crm, config: DIR/barman.conf}}
`)+fmt.Sprintf("witnesses: [%s]\ntoken_file: %s\nstate_dir: %s\n", r.URLs(), token, t.TempDir()))}})
	}
	if full {
		first := agent()
		r.finds("pgbackrest", "failing", "has no backup")
		r.finds("barman", "failing", "0 backups")
		first.Kill()
	}

	r.sh(`pgbackrest backup --start-fast & b="barman -c barman.conf"; $b switch-wal --force --archive crm; $b backup --wait crm; wait $!`)
	agent()
	r.finds("pgbackrest", "passing")
	r.finds("barman", "passing")
	r.finds("write", "passing")
	r.finds("cert", "expiring")
	if !full {
		return
	}

	r.sql("ALTER ROLE quorate SET default_transaction_read_only = on")
	r.finds("write", "failing", "read-only")
	r.sql("ALTER ROLE quorate RESET ALL")
	r.finds("write", "passing")
	l.Cut(t, r.Nodes[1].Host, r.db)
	r.finds("write", "path", "no response")
	t.Log(r.Ctl(t, "check", "list"))
}
