//go:build integration

package whatif

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/gomodule/redigo/redis"
	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/patroni"
)

// Both databases are reached through their Unix sockets, so that the client also writes to an
// isolated primary. Every error counts as a refusal, because only acknowledged writes matter. The
// embedded interfaces stand for the methods that only the fault campaigns call.

// redisService stores the rows in one set.
type redisService struct{ pairs.Service }

// SetUp writes the Redis configuration of a member, and returns the driver section for its agent.
func (redisService) SetUp(t testing.TB, m *pairs.Member) string {
	server := "redis-server"
	if _, err := exec.LookPath(server); err != nil {
		server = "valkey-server" // Newer Debian releases have Valkey in place of Redis.
	}
	config := lab.WriteFile(t, m.Dir, "redis.conf", fmt.Sprintf(`bind %[1]s
bind-source-addr %[1]s
protected-mode no
dir %[2]s
unixsocket %[2]s/socket
pidfile %[2]s/pid
logfile %[2]s/log
daemonize yes
appendonly yes
repl-diskless-sync-delay 0
`, m.Host.IP(), m.Dir))
	return fmt.Sprintf(`redis: {socket: %s/socket, start: [%s, %s, --replicaof, 127.0.0.1, "0"]}`,
		m.Dir, server, config)
}

func (redisService) Write(ctx context.Context, m *pairs.Member, row int64) error {
	if _, err := callRedis(ctx, m, "SADD", "rows", row); err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	return nil
}

func (redisService) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	return redis.Int64s(callRedis(ctx, m, "SMEMBERS", "rows"))
}

func callRedis(ctx context.Context, m *pairs.Member, command string, args ...any) (any, error) {
	conn, err := redis.DialContext(ctx, "unix", m.Dir+"/socket")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.DoContext(conn, ctx, command, args...)
}

// postgresService stores the rows in the table of package probe.
type postgresService struct {
	pairs.Service
	sessions map[string]*session // sessions is indexed by the name of the member.
}

// session is the client's connection to one member.
type session struct {
	member *patroni.Member
	conn   *pgx.Conn
}

func (s postgresService) Write(ctx context.Context, m *pairs.Member, row int64) (err error) {
	own := s.sessions[m.Name]
	if own.conn == nil || own.conn.IsClosed() {
		if own.conn, err = own.member.Connect(ctx); err != nil {
			return errors.Join(pairs.ErrRefused, err)
		}
	}
	var isStandby bool
	if err := own.conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&isStandby); err != nil || isStandby {
		return errors.Join(pairs.ErrRefused, err)
	}
	if _, err := own.conn.Exec(ctx, "INSERT INTO probe_writes (run, id) VALUES (0, $1)", row); err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	return nil
}

func (s postgresService) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	conn, err := s.sessions[m.Name].member.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	rows, err := conn.Query(ctx, "SELECT id FROM probe_writes")
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[int64])
}
