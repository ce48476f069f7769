//go:build integration

package pairs

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/pairs/mariadblab"
)

func deployMariaDB(t *testing.T) *deployment {
	return deployFromGuide(t, guide{examples: "mariadb", cluster: "shop"}, mariadblab.New(""))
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
	service := mariadblab.New(
		"init_rpl_role = MASTER\nrpl_semi_sync_slave_enabled = OFF\ninnodb_flush_log_at_trx_commit = 1\n",
	)
	primary, replica := s.members[0], s.members[1]
	startServer := func(m *pairs.Member, statements string) {
		service.SetUp(t, m)
		m.Host.Run(t, "sh", m.Dir+"/start")
		root := mariadblab.Open(t, m, "root")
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
