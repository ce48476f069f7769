package alert

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Check configures a synthetic health check, which every witness runs.
type Check struct {
	Name   string `json:"name" yaml:"name"`
	Driver string `json:"driver" yaml:"driver"`
	// Cluster is the cluster whose service is checked.
	Cluster string `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	// Interval is the time between attempts; see [Check.EffectiveInterval].
	Interval entry.Duration    `json:"interval,omitempty" yaml:"interval,omitempty"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// These are the drivers for checks.
const (
	CheckTCP      = "tcp"
	CheckTLS      = "tls"
	CheckHTTP     = "http"
	CheckDNS      = "dns"
	CheckPostgres = "postgres"
	CheckMariaDB  = "mariadb"
	CheckRedis    = "redis"
	CheckLag      = "lag"
	CheckBackup   = "backup"
	CheckGluster  = "gluster"
	CheckCeph     = "ceph"
)

// CheckDrivers lists all drivers for checks.
var CheckDrivers = []string{
	CheckTCP, CheckTLS, CheckHTTP, CheckDNS, CheckPostgres, CheckMariaDB, CheckRedis, CheckLag, CheckBackup,
	CheckGluster, CheckCeph,
}

// maxChecks limits the number of checks. It also limits their open connections, because each check
// uses one connection at a time.
const maxChecks = 1000

// SecretScope returns the scope to which the encrypted settings of the check are bound.
func (c *Check) SecretScope() string { return "check " + c.Name }

// IsStorage reports whether the check observes GlusterFS or Ceph. Agents run such a check.
func (c *Check) IsStorage() bool { return c.Driver == CheckGluster || c.Driver == CheckCeph }

// StorageHosts returns the hosts whose agents run a storage check.
func (c *Check) StorageHosts() []string {
	return strings.Fields(strings.ReplaceAll(c.Settings["hosts"], ",", " "))
}

// EffectiveInterval returns the time between two attempts while the check passes. The default is
// 10s, or 10m for a TLS check.
func (c *Check) EffectiveInterval() time.Duration {
	if c.Driver == CheckTLS {
		return cmp.Or(time.Duration(c.Interval), 10*time.Minute)
	}
	return cmp.Or(time.Duration(c.Interval), 10*time.Second)
}

// validateChecks reports errors in the names, drivers, intervals and clusters of the checks to v.
// It does not check the settings of the drivers.
func validateChecks(v *host.Validator, checks []Check) {
	validateMaxLength(v, "checks", len(checks), maxChecks)
	lagCheckByCluster := map[string]string{}
	for i, c := range checks {
		path := fmt.Sprintf("checks[%d]", i)
		v.CheckName(v.DefinedNames("check"), path+".name", c.Name, "check")
		validateOneOf(v, path+".driver", c.Driver, CheckDrivers)
		if interval := c.EffectiveInterval(); interval < time.Second || interval > 24*time.Hour {
			v.Add(path+".interval", "the interval must be between 1s and 24h, but is %s", interval)
		}
		if c.IsStorage() {
			validateStorageCheck(v, path, &c)
		}
		switch {
		case c.Cluster == "" && (c.Driver == CheckLag || c.Driver == CheckBackup):
			v.Add(path+".cluster", "check %q must set `cluster`, because the %s driver monitors a cluster",
				c.Name, c.Driver)
		case c.Cluster != "" && !v.DefinedNames("cluster")[c.Cluster]:
			v.AddMissing("cluster", c.Cluster, path+".cluster", "cluster %q is not configured", c.Cluster)
		case c.Driver == CheckLag && lagCheckByCluster[c.Cluster] != "":
			v.Add(path+".cluster",
				"another check, %q, already sets the replication lag limits for cluster %q. A cluster can have only "+
					"one lag check",
				lagCheckByCluster[c.Cluster], c.Cluster)
		case c.Driver == CheckLag:
			lagCheckByCluster[c.Cluster] = c.Name
		}
	}
}

// validateStorageCheck rejects unknown hosts, and an interval that would let a recovery plan rely on
// an old observation.
func validateStorageCheck(v *host.Validator, path string, c *Check) {
	if c.EffectiveInterval() > 5*time.Minute {
		v.Add(path+".interval", "the interval of a %s check must be at most 5m", c.Driver)
	}
	for _, name := range c.StorageHosts() {
		if !v.DefinedNames("host")[name] {
			v.AddMissing("host", name, path+".settings.hosts", "host %q is not configured", name)
		}
	}
}

// CheckResult is the result of one witness's latest attempt at a check. It is never stored in the
// Raft log.
type CheckResult struct {
	Witness string `json:"witness"`
	OK      bool   `json:"ok"`
	Text    string `json:"text" doc:"result or error message of the check"`

	Age        float64 `json:"age" doc:"seconds since the latest run of the check started"`
	Duration   float64 `json:"took" doc:"duration of the latest run of the check, in seconds"`
	FailingFor float64 `json:"failing,omitempty" doc:"seconds for which the check has been failing continuously"`

	Expires      int64 `json:"expires,omitempty" doc:"earliest expiry time in the certificate chain, in Unix seconds"`
	Expiring     bool  `json:"expiring,omitempty" doc:"true if a certificate expires within the number of days in the check's warn_days setting"`
	LastBackupAt int64 `json:"backed_up,omitempty" doc:"time at which the newest backup finished, in Unix seconds"`
	Refused      bool  `json:"refused,omitempty" doc:"true if the service rejects the check's credentials, or if a table or privilege that the check needs is missing"`
}

// CheckStatus combines the results of all witnesses for one check.
type CheckStatus struct {
	Name    string        `json:"name"`
	Driver  string        `json:"driver"`
	Cluster string        `json:"cluster,omitempty"`
	Verdict string        `json:"verdict" enum:"passing,expiring,degraded,path,failing,unknown" doc:"overall result of the check. The value 'failing' means that the check fails on most witnesses. The value 'path' means that the check fails on some witnesses but passes on others, which suggests a network problem"`
	Results []CheckResult `json:"results" doc:"recent results from the reachable witnesses"`

	Storage *api.StorageStatus `json:"storage,omitempty" doc:"the state of the storage; present only for gluster and ceph checks. These checks use reports from the storage hosts instead of results from the witnesses"`
}

// LagHistory is the recent replication lag of the standbys of one cluster. It is kept in the memory
// of one witness, and never stored in the Raft log.
type LagHistory struct {
	Step   int64       `json:"step" doc:"interval between the data points of the lag history, in seconds. A longer history uses a longer interval"`
	Series []LagSeries `json:"series"`
}

// LagSeries is the lag history of one member.
type LagSeries struct {
	Member string     `json:"member"`
	Points [][2]int64 `json:"points" doc:"the member's lag history as [time, lag] pairs, oldest first. The time is the start of an interval, in Unix milliseconds. The lag is the highest value measured in that interval, accurate to 1%. Intervals in which the member was not a running replica are omitted"`
}
