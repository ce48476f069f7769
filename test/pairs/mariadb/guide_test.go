//go:build integration

package mariadb

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// TestGuideOnStockPackages follows docs/guides/mariadb.md as a new user would, with Debian's files,
// unit and user under a real systemd, and with the driver's defaults. It then tests a failover and
// the guide's rebuild of a replica.
func TestGuideOnStockPackages(t *testing.T) {
	if !pairs.IsFullRun() {
		t.Skip("two machines are too much for the sample: make integration RUN=pairs")
	}
	l := lab.Open(t)
	witnesses, agent := l.StartWitnesses(t, lab.WitnessOptions{}), lab.Build(t, "cmd/witness-agent")
	a, b := l.AddHost(t, "a", 21), l.AddHost(t, "b", 22)
	sh := func(h *lab.Host, script string, args ...string) {
		t.Helper()
		must.Get(h.Exec(t.Context(), lab.Command{
			Dir:  "/",
			Argv: append([]string{"bash", "-euo", "pipefail", "-c", script}, args...),
		}))(t)
	}
	witnesses.Apply(t, fmt.Sprintf(`hosts: [{name: a, addresses: [%s]}, {name: b, addresses: [%s]}]
clusters: [{name: shop, kind: lease, fencing: self, self_fencing: software, members: [{name: a, host: a, port: 3306}, {name: b, host: b, port: 3306}]}]`,
		a.IP(), b.IP()))
	// These witnesses use no TLS, so the test omits the credentials.
	_, agentSettings, _ := strings.Cut(lab.ReadExample(t, "mariadb/agent.yaml"), ".key\n")
	for i, h := range []*lab.Host{a, b} {
		h.BootSystemd(t, filepath.Dir(agent)+":/opt", "/etc/mysql:/srv")
		// These commands do the work of the package's installation script.
		sh(h, `useradd -r -U mysql; install -d -o mysql /run/mysqld; cp -rL /srv /etc/mysql`)
		sh(h, `mariadb-install-db --user=mysql --skip-test-db`)
		lab.WriteFile(t, h.RootDir(), "etc/mysql/mariadb.conf.d/90-pair.cnf",
			strings.Replace(lab.ReadExample(t, "mariadb/90-pair.cnf"), "server_id = 1",
				fmt.Sprint("server_id = ", i+1), 1)+smallServerOptions)
		lab.WriteFile(t, h.RootDir(), "etc/quorate/replica.password", "SECRET\n")
		// A container has no watchdog.
		forHost := strings.NewReplacer("member: a", "member: "+h.Name(), "watchdog: /dev/watchdog0\n", "")
		lab.WriteFile(t, h.RootDir(), "etc/quorate/agent.yaml",
			"witnesses: ["+witnesses.URLs()+"]\nreset: none\n"+forHost.Replace(agentSettings))
		lab.WriteFile(t, h.RootDir(), "etc/systemd/system/witness-agent.service",
			"[Service]\nExecStart=/opt/witness-agent run\n")
		sh(h, `systemctl restart mariadb || { journalctl --no-pager -n 30 -u mariadb >&2; exit 1; }`)
		sh(h, `mariadb -e "$0"; systemctl start witness-agent`, lab.ReadExample(t, "mariadb/account.sql"))
	}
	waitHealthy := func() (primary, other *lab.Host) {
		t.Helper()
		lab.Wait(t, lab.DefaultTimeout, "a holder, and a member that can take over", func(ctx context.Context) error {
			var body struct{ Cluster pairs.View }
			err := witnesses.Get(ctx, "/v1/clusters/shop?consistent=true", &body)
			v := body.Cluster
			primary, other = a, b
			if v.Primary == "b" {
				primary, other = b, a
			}
			hasPrimary := err == nil && v.Primary != ""
			isHealthy := hasPrimary && v.Members[0].Ready && v.Members[1].Ready
			return lab.ErrorUnless(isHealthy, fmt.Sprint(v, err))
		})
		return primary, other
	}
	waitQueryResult := func(h *lab.Host, query, want string) {
		t.Helper()
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			return h.Exec(ctx, lab.Command{Dir: "/", Argv: []string{"mariadb", "-NBe", query}})
		}, want)
	}
	first, second := waitHealthy()
	sh(first, `mariadb -e "CREATE DATABASE shop; CREATE TABLE shop.t (n INT); INSERT INTO shop.t VALUES (41)"; `+
		`systemctl kill -s KILL mariadb`)
	waitQueryResult(second, "SELECT IF(@@read_only, 'closed', 'open')", "open")
	sh(second, `mariadb -e "INSERT INTO shop.t VALUES (42)"`)
	waitQueryResult(first, "SELECT GROUP_CONCAT(n) FROM shop.t", "41,42")

	// Rebuild the replica as the guide describes, but transfer the backup in a file instead of over
	// ssh.
	sh(second, "mariadb-backup --backup --user=root --stream=xbstream >/root/backup")
	lab.LocalHost(t).Run(t, "mv", second.RootDir()+"/root/backup", first.RootDir()+"/root/backup")
	const fetch = "ssh root@db2 mariadb-backup --backup --user=root --stream=xbstream"
	sh(first, strings.Replace(lab.DocCodeBlock(t, guide, "## Rebuild a replica", "sh"), fetch, "cat /root/backup", 1))
	sh(second, `mariadb -e "INSERT INTO shop.t VALUES (43)"`)
	waitQueryResult(first, "SELECT GROUP_CONCAT(n) FROM shop.t", "41,42,43")
	waitHealthy()
}
