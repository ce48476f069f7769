//go:build integration

package adoption

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

var sentinelHosts = []string{"db1", "db2", "w3"}

// adaptToValkey replaces "redis" with "valkey" in text if Valkey is installed.
func adaptToValkey(text string) string {
	if _, err := exec.LookPath("valkey-server"); err == nil {
		return strings.ReplaceAll(text, "redis", "valkey")
	}
	return text
}

// redisCLI returns the shell command for the command-line client, with the password if there is
// one.
func redisCLI(password string) string {
	if password == "" {
		return adaptToValkey("redis-cli")
	}
	return adaptToValkey("redis-cli --no-auth-warning -a ") + password
}

// installRedis gives a host the stock configuration files and the directories of the package.
func (s *site) installRedis(name string) {
	lab.LocalHost(s.t).Run(s.t, "cp", "-r", adaptToValkey("/etc/redis"), s.hosts[name].RootDir()+"/etc/")
	s.runShell(name, adaptToValkey("useradd --system redis && mkdir -p /var/lib/redis /var/log/redis && "+
		"chown -R redis: /etc/redis /var/lib/redis /var/log/redis"))
}

// startRedis starts a pair and three Sentinels from the stock configuration files. The options are
// appended to those of the servers. The password is that of the servers, and may be empty.
func (s *site) startRedis(primaryOptions, replicaOptions, password string) {
	for _, name := range sentinelHosts {
		s.installRedis(name)
	}
	for i, options := range []string{primaryOptions, replicaOptions + "replicaof 10.0.1.21 6379\n"} {
		s.writeFile(databaseHosts[i], "root/options", options)
		s.runShell(databaseHosts[i],
			adaptToValkey("cat options >>/etc/redis/redis.conf && systemctl enable --now redis-server"))
	}
	for _, name := range sentinelHosts {
		if password != "" {
			s.runShell(name, adaptToValkey("echo sentinel auth-pass mymaster "+password+" >>/etc/redis/sentinel.conf"))
		}
		s.runShell(name,
			adaptToValkey("sed -i 's/^sentinel monitor mymaster 127.0.0.1/sentinel monitor mymaster 10.0.1.21/' "+
				"/etc/redis/sentinel.conf && systemctl enable --now redis-sentinel"))
	}
	s.awaitSentinels()
	s.waitOutput("db2", redisCLI(password)+" info replication", "master_link_status:up")
}

// awaitSentinels waits until each Sentinel sees db1 as the primary, with one replica and three
// Sentinels.
func (s *site) awaitSentinels() {
	s.t.Helper()
	for _, name := range sentinelHosts {
		s.waitOutput(name, adaptToValkey("redis-cli -p 26379 info sentinel"),
			"status=ok,address=10.0.1.21:6379,slaves=1,sentinels=3")
	}
}

// dialRedis connects an application on w3 to a server.
func (s *site) dialRedis(ctx context.Context, name, password string) (redis.Conn, error) {
	return redis.DialContext(ctx, "tcp", addresses[name]+":6379", redis.DialPassword(password),
		redis.DialContextFunc(s.hosts["w3"].DialContext), redis.DialReadTimeout(lab.DefaultTimeout))
}

// startRedisWriter starts a client that adds numbered rows to a set on db1 over a single
// connection.
func (s *site) startRedisWriter(password string) *writer {
	conn := must.Get(s.dialRedis(s.t.Context(), "db1", password))(s.t)
	s.t.Cleanup(func() { _ = conn.Close() })
	return startWriter(s.t, func(row int64) error {
		_, err := conn.Do("SADD", "rows", row)
		return err
	})
}

// requireRedisFailover crashes db1, and requires that db2 takes over with all rows and that db1
// rejoins. member is the name of db2 in the cluster.
func (s *site) requireRedisFailover(member, password string, rows int64) {
	s.t.Helper()
	s.waitOutput("db2", redisCLI(password)+" scard rows", fmt.Sprintf(`(?m)^%d$`, rows))
	s.hosts["db1"].Panic(s.t)
	count := lab.WaitValue(s.t, waitTimeout, "a write on db2", func(ctx context.Context) (int64, error) {
		conn, err := s.dialRedis(ctx, "db2", password)
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		if _, err := conn.Do("SET", "after", "the failover"); err != nil {
			return 0, err
		}
		return redis.Int64(conn.Do("SCARD", "rows"))
	})
	must.Equal(s.t, count, rows, "rows on the new primary")
	s.hosts["db1"].PowerOff(s.t)
	s.hosts["db1"].PowerOn(s.t)
	s.bootHost("db1")
	s.waitOutput("w1", "witnessctl cluster list", `cache *\| `+member+` .*\| protected `)
}

// TestRedisWithSentinelInEightCommands adopts a pair that Sentinel manages, by following the guide.
// The replica has the stock configuration, so it listens only on 127.0.0.1 and is in protected
// mode.
func TestRedisWithSentinelInEightCommands(t *testing.T) {
	s := newSite(t)
	s.startRedis("bind 0.0.0.0\nprotected-mode no\n", "", "")
	load := s.startRedisWriter("")

	s.expectFailure(s.guideCommand(redisGuide, adoptHeading), 1, "Sentinels will no longer tell",
		"confirm them with --yes")
	s.awaitSentinels()
	out := s.runGuideCommand(redisGuide, adoptHeading, "cache")
	must.NoError(t, lab.CheckContains(out,
		"Stop monitoring mymaster on the Sentinels at 10.0.1.21:26379, 10.0.2.21:26379, 10.0.3.11:26379",
		"db2: Set protected-mode to no", "Adopted cache. db1 is the primary",
		"The master name is still mymaster"))
	must.Contain(t, s.runShell("w1", "witnessctl config show"), "sentinel_name: mymaster")
	for _, name := range sentinelHosts {
		must.NoError(t, lab.CheckContains(s.runShell(name, adaptToValkey("redis-cli -p 26379 info sentinel")),
			"sentinel_masters:0"))
	}
	s.requireProtected(redisGuide, "cache")
	s.requireRedisFailover("db2", "", load.stopAndCount(t))
}

// TestRedisRefusalAndRollback checks that a refused, failed or interrupted adoption leaves the
// servers and the Sentinels unchanged, and that a later attempt succeeds.
func TestRedisRefusalAndRollback(t *testing.T) {
	const (
		password = "hunter2"
		options  = "bind 0.0.0.0\nrename-command CONFIG ADMINCONFIG\nrequirepass " + password + "\n"
	)
	cli := redisCLI(password)
	probe := cli + " adminconfig get '*' | paste - - | sort"
	s := newSite(t)
	s.startRedis(options, options+"masterauth "+password+"\n", password)
	load := s.startRedisWriter(password)
	adopt := s.guideCommand(redisGuide, adoptHeading) + " --yes"
	before := s.captureState(probe)

	t.Log("A dry run changes nothing, and shows no password.")
	if out := s.runShell("w1", adopt+" --dry-run -o json"); strings.Contains(out, password) {
		t.Errorf("the plan has the password:\n%s", out)
	}
	must.Equal(t, strings.TrimSpace(s.runShell("db1", cli+" keys '*'")), "rows", "as keys")

	t.Log("A stopped Sentinel and a replica that may not be promoted are reported together.")
	s.runShell("db2", cli+" adminconfig set replica-priority 0")
	s.runShell("w3", adaptToValkey("systemctl stop redis-sentinel"))
	s.expectFailure(adopt, 2, "The Sentinel at 10.0.3.11:26379 cannot be queried",
		"db2: The server would never be promoted")
	s.runShell("db2", cli+" adminconfig set replica-priority 100")
	must.Equal(t, s.captureState(probe), before, "after the refusal")
	s.runShell("w3", adaptToValkey("systemctl start redis-sentinel"))
	s.awaitSentinels()

	t.Log("After a failure that follows SENTINEL REMOVE, the Sentinels monitor the pair again.")
	s.breakAgent("db1")
	s.expectFailure(adopt, 1, "start-agent failed on db1", "the changes were rolled back")
	must.Equal(t, s.captureState(probe), before, "after the rollback")
	s.awaitSentinels()
	s.repairAgent("db1")

	t.Log("If witnessctl is killed, --rollback undoes what it has done.")
	s.writeFile("w1", "root/dying-ssh", `case "$*" in *db1*start-agent) kill -9 $PPID; exit 1;; esac; exec ssh "$@"`)
	s.expectFailure(adopt+" --ssh 'sh dying-ssh'", 137)
	s.expectFailure(adopt, 2, "was interrupted on this host")
	s.runShell("w1", adopt+" --rollback && witnessctl config remove host/db1 host/db2 site/north site/south")
	must.Equal(t, s.captureState(probe), before, "after --rollback")
	s.awaitSentinels()
	rows := load.stopAndCount(t)

	t.Log("A rollback also works when the primary already holds the lease.")
	s.failAfterLeaseAcquired(adopt)
	must.Equal(t, s.captureState(probe), before, "after the late rollback")
	must.Equal(t, strings.TrimSpace(s.runShell("db1", cli+" keys '*'")), "rows", "as keys after the late rollback")
	s.awaitSentinels()
	s.expectFailure(adopt, 2, "The name cache belonged to a removed cluster")

	t.Log("The pair can still be adopted, and the former primary can log in to its successor.")
	s.runShell("w1", adopt+" --name second-cache")
	s.requireRedisFailover("db2", password, rows)
}
