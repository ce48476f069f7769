package alert

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// Check declares a synthetic check, which every witness makes.
type Check struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Cluster  string            `json:"cluster,omitempty" yaml:"cluster,omitempty"`   // whose service it looks at
	Interval entry.Duration    `json:"interval,omitempty" yaml:"interval,omitempty"` // see [Check.EffectiveInterval]
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// The drivers of checks.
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
)

// CheckDrivers has them all.
var CheckDrivers = []string{
	CheckTCP, CheckTLS, CheckHTTP, CheckDNS, CheckPostgres, CheckMariaDB, CheckRedis, CheckLag, CheckBackup,
}

// maxChecks bounds the connections that checks have open, too: each has one at a time.
const maxChecks = 1000

// SecretScope returns what its secrets are sealed for.
func (c *Check) SecretScope() string { return "check " + c.Name }

// EffectiveInterval is the time between two attempts while it passes: by default 10s, and 10m for a certificate.
func (c *Check) EffectiveInterval() time.Duration {
	if c.Driver == CheckTLS {
		return cmp.Or(time.Duration(c.Interval), 10*time.Minute)
	}
	return cmp.Or(time.Duration(c.Interval), 10*time.Second)
}

func validateChecks(v *host.Validator, checks []Check) {
	atMost(v, "checks", len(checks), maxChecks)
	limits := map[string]string{} // the check of lag, by cluster
	for i, c := range checks {
		at := fmt.Sprintf("checks[%d]", i)
		v.CheckName(v.DefinedNames("check"), at+".name", c.Name, "check")
		oneOf(v, at+".driver", c.Driver, CheckDrivers)
		if every := c.EffectiveInterval(); every < time.Second || every > 24*time.Hour {
			v.Add(at+".interval", "the interval must be between 1s and 24h, but is %s", every)
		}
		switch {
		case c.Cluster == "" && (c.Driver == CheckLag || c.Driver == CheckBackup):
			v.Add(at+".cluster", "check %q must set `cluster`, because the %s driver monitors a cluster", c.Name, c.Driver)
		case c.Cluster != "" && !v.DefinedNames("cluster")[c.Cluster]:
			v.AddMissing("cluster", c.Cluster, at+".cluster", "cluster %q is not configured", c.Cluster)
		case c.Driver == CheckLag && limits[c.Cluster] != "":
			v.Add(at+".cluster", "check %q already sets the lag limits for cluster %q. A cluster can have only one lag check", limits[c.Cluster], c.Cluster)
		case c.Driver == CheckLag:
			limits[c.Cluster] = c.Name
		}
	}
}

// CheckResult is the last attempt of one witness at a check. It is never in the log.
type CheckResult struct {
	Witness string `json:"witness"`
	OK      bool   `json:"ok"`
	Text    string `json:"text" doc:"result or error message of the check"`

	Age        float64 `json:"age" doc:"seconds since the attempt started"`
	Duration   float64 `json:"took" doc:"duration of the attempt in seconds"`
	FailingFor float64 `json:"failing,omitempty" doc:"seconds for which the check has been failing continuously"`

	Expires      int64 `json:"expires,omitempty" doc:"earliest expiry time in the certificate chain, in Unix seconds"`
	Expiring     bool  `json:"expiring,omitempty" doc:"true if a certificate expires within warn_days"`
	LastBackupAt int64 `json:"backed_up,omitempty" doc:"time at which the newest backup finished, in Unix seconds"`
	Refused      bool  `json:"refused,omitempty" doc:"true if the service rejects the credentials, or lacks the table or privileges that the check needs"`
}

// CheckStatus is what the witnesses find of one check.
type CheckStatus struct {
	Name    string        `json:"name"`
	Driver  string        `json:"driver"`
	Cluster string        `json:"cluster,omitempty"`
	Verdict string        `json:"verdict" enum:"passing,expiring,path,failing,unknown" doc:"overall result; 'failing' means that the check fails on most witnesses, and 'path' means that it fails on some witnesses but passes on at least one"`
	Results []CheckResult `json:"results" doc:"recent results from the reachable witnesses"`
}

// LagHistory is how far the standbys of one cluster were behind. It is in the memory of one witness, and never in the log.
type LagHistory struct {
	Step   int64       `json:"step" doc:"interval between data points in seconds; it grows from 2 to 32 during the first hour of recording"`
	Series []LagSeries `json:"series"`
}

// LagSeries is that of one member.
type LagSeries struct {
	Member string     `json:"member"`
	Points [][2]int64 `json:"points" doc:"[time, lag] pairs, oldest first, with the start of each interval in Unix milliseconds and the highest lag in that interval (accurate to 1%); there are no points for times when the member was not a running replica"`
}
