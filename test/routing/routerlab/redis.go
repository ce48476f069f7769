package routerlab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// RedisPort is the port of [Redis].
const RedisPort = 6379

// Redis is a [pairs.Service] whose servers listen on all addresses, including a service address.
type Redis struct{}

// SetUp writes the server's configuration, and returns the agent's driver configuration.
func (Redis) SetUp(t testing.TB, m *pairs.Member) string {
	config := lab.WriteFile(t, m.Dir, "server.conf", fmt.Sprintf(`bind * ::*
port %d
protected-mode no
dir %s
unixsocket %[2]s/s
pidfile %[2]s/pid
logfile %[2]s/log
daemonize yes
save ""
appendonly yes
repl-diskless-sync-delay 0
`, RedisPort, m.Dir))
	return fmt.Sprintf(`redis: {socket: %s/s, start: [redis-server, %s, --replicaof, 127.0.0.1, "0"]}`, m.Dir, config)
}

// Write adds a row over the server's Unix socket.
func (Redis) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := redis.DialContext(ctx, "unix", m.Dir+"/s")
	if err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	defer conn.Close()
	_, err = redis.DoContext(conn, ctx, "SADD", "rows", row)
	if _, isRefused := errors.AsType[redis.Error](err); isRefused {
		return errors.Join(pairs.ErrRefused, err)
	}
	return err
}

// Rows returns the rows of a member.
func (Redis) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	conn, err := redis.DialContext(ctx, "unix", m.Dir+"/s")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.Int64s(redis.DoContext(conn, ctx, "SMEMBERS", "rows"))
}

// PID returns the process ID of the server, or 0 if it is unknown.
func (Redis) PID(m *pairs.Member) int {
	text, _ := os.ReadFile(m.Dir + "/pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// WriteToRedis returns a function that writes from a host to the [Redis] server at an IP address.
func WriteToRedis(from *lab.Host, address string) WriteFunc {
	return func(ctx context.Context) (string, error) {
		conn, err := redis.DialContext(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(RedisPort)),
			redis.DialContextFunc(from.DialContext))
		if err != nil {
			return "", err
		}
		defer conn.Close()
		if _, err := redis.DoContext(conn, ctx, "INCR", "writes"); err != nil {
			return "", err
		}
		// The server's directory is named after the member.
		config, err := redis.StringMap(redis.DoContext(conn, ctx, "CONFIG", "GET", "dir"))
		return filepath.Base(config["dir"]), err
	}
}
