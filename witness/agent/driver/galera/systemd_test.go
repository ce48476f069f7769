//go:build integration

package galera

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// killBootstrap is a drop-in for mariadb.service that kills galera_new_cluster before the server starts.
const killBootstrap = `[Service]
ExecStartPre=+/bin/sh -c 'kill -KILL $$(cat /run/bootstrap.pid); exit 1'
`

// A server that bootstraps when it should join would accept writes without the other node. The test
// uses the unit and the script of the installed package, and reads the server's command line.
func TestStartAfterKilledBootstrapJoins(t *testing.T) {
	host := lab.Open(t).AddHost(t, "db1", 21)
	host.BootSystemd(t, "/etc/mysql:/srv")
	run := func(argv ...string) string {
		t.Helper()
		return must.Get(host.Exec(t.Context(), lab.Command{Dir: "/", Argv: argv}))(t)
	}
	sh := func(script string, args ...string) string {
		t.Helper()
		return run(append([]string{"sh", "-ec", script}, args...)...)
	}
	// These commands do the work of the package's installation script.
	sh(`useradd -r -U mysql; install -d -o mysql /run/mysqld; cp -rL /srv /etc/mysql
		mariadb-install-db --user=mysql --skip-test-db`)

	bootstrapsAfterKill := func(commands ...[]string) bool {
		t.Helper()
		sh(`systemctl stop mariadb; mkdir /run/systemd/system/mariadb.service.d
			printf %s "$0" >/run/systemd/system/mariadb.service.d/kill.conf; systemctl daemon-reload
			sh -c 'echo $$ >/run/bootstrap.pid; exec galera_new_cluster' || true
			systemctl stop mariadb; rm -r /run/systemd/system/mariadb.service.d; systemctl daemon-reload`, killBootstrap)
		for _, argv := range commands {
			run(argv...)
		}
		return strings.Contains(sh(`cat "/proc/$(systemctl show -P MainPID mariadb)/cmdline"`), "--wsrep-new-cluster")
	}
	node := must.Get(New(Config{}))(t).(*Node)
	if !bootstrapsAfterKill(node.config.StartCommand) {
		t.Fatal("a start without the cleanup did not bootstrap the server, so this test cannot fail")
	}
	if bootstrapsAfterKill(node.cleanupCommand, node.config.StartCommand) {
		t.Error("the start after the cleanup bootstrapped the server")
	}
}
