//go:build integration

package pairs

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

func deployRedis(t *testing.T) *deployment {
	return deployFromGuide(t, guide{examples: "redis", cluster: "cache"}, redisService{})
}

// redisProduct returns the prefix of the installed programs, "redis" or "valkey". Newer Debian
// releases have Valkey in place of Redis.
func redisProduct() string {
	if _, err := exec.LookPath("redis-server"); err != nil {
		return "valkey"
	}
	return "redis"
}

// redisService stores the rows in one set. The embedded interface stands for the methods that only
// the fault campaigns call.
type redisService struct{ pairs.Service }

func writeRedisConfig(t testing.TB, m *pairs.Member) string {
	return lab.WriteFile(t, m.Dir, "redis.conf", fmt.Sprintf(`bind %[1]s
bind-source-addr %[1]s
protected-mode no
dir %[2]s
unixsocket %[2]s/socket
pidfile %[2]s/pid
logfile %[2]s/log
daemonize yes
appendonly yes
min-replicas-max-lag 2
repl-diskless-sync-delay 0
`, m.Host.IP(), m.Dir))
}

// SetUp writes the Redis configuration of a member, and returns the driver section for its
// agent.yaml.
func (redisService) SetUp(t testing.TB, m *pairs.Member) string {
	return fmt.Sprintf(`redis: {socket: %s/socket, start: [%s-server, %s, --replicaof, 127.0.0.1, "0"]}`,
		m.Dir, redisProduct(), writeRedisConfig(t, m))
}

// Write adds a row to the set on a member. Every error is reported as pairs.ErrRefused.
func (redisService) Write(ctx context.Context, m *pairs.Member, row int64) error {
	if _, err := callRedis(ctx, m.Dir, "SADD", "rows", row); err != nil {
		return errors.Join(pairs.ErrRefused, err) // Only acknowledged writes matter here.
	}
	return nil
}

// callRedis sends one command to the server whose Unix socket is in dir.
func callRedis(ctx context.Context, dir, command string, args ...any) (any, error) {
	conn, err := redis.DialContext(ctx, "unix", dir+"/socket")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.DoContext(conn, ctx, command, args...)
}

// measureSentinel makes the primary's site fail, together with one of three Sentinels, and returns
// the outage in seconds.
func measureSentinel(t *testing.T) float64 {
	s := newServers(t)
	primary, replica := s.members[0], s.members[1]
	server := redisProduct() + "-server"
	primary.Host.Run(t, server, writeRedisConfig(t, primary))
	replica.Host.Run(t, server, writeRedisConfig(t, replica), "--replicaof", primary.Host.IP(), "6379")
	s.client = pairs.NewClient(t, redisService{}, writeInterval, s.members)
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return redis.String(callRedis(ctx, replica.Dir, "INFO", "replication"))
	}, "master_link_status:up")

	var dirs []string
	for i, site := range sites {
		h := s.lab.AddHost(t, fmt.Sprint("sentinel", i+1), 11+i)
		s.wan.Place(t, site, h)
		dir := s.lab.DataDir() + "/" + h.Name()
		config := fmt.Sprintf("protected-mode no\nunixsocket %s/socket\nsentinel monitor p %s 6379 2\n",
			dir, primary.Host.IP())
		h.MustStart(t, lab.Command{
			Argv: []string{redisProduct() + "-sentinel", lab.WriteFile(t, dir, "sentinel.conf", config)},
		})
		dirs = append(dirs, dir)
	}
	for _, dir := range dirs {
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			master, masterErr := callRedis(ctx, dir, "SENTINEL", "MASTER", "p")
			replicas, replicasErr := callRedis(ctx, dir, "SENTINEL", "REPLICAS", "p")
			return fmt.Sprintf("%s %s", master, replicas), errors.Join(masterErr, replicasErr)
		}, "num-other-sentinels 2", "master-link-status ok")
	}
	s.waitRandomMoment(t, primary)
	return s.measureOutage(t, primary, func() { s.wan.FailSite(t, s.siteOf(primary)) })
}
