package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
)

// counterPort is where the simulated database serves the synthetic clients of the witnesses. The
// port speaks the few commands that the endpoint driver "redis" sends, because that protocol is
// much simpler than PostgreSQL's. Each increment is a replicated row, so the witnesses measure the
// real downtime and data loss of the simulated database.
const counterPort = "6379"

// lastIncrement numbers the increments of all counters, which makes their rows unique.
var lastIncrement atomic.Int64

// counterID returns the number that the rows of a counter have in their upper 32 bits.
func counterID(key string) int64 { return int64(crc32.ChecksumIEEE([]byte(key)) >> 1) }

// serveCounters accepts connections until the listener is closed.
func (m *member) serveCounters(ctx context.Context, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go m.serveCounterSession(ctx, conn)
	}
}

// serveCounterSession runs the commands of one connection until ctx ends. It closes the connection
// after an error, so that the client treats the outcome of an interrupted commit as unknown.
func (m *member) serveCounterSession(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	commands := redis.NewConn(conn, 0, 0) // A command has the same format as a reply that is an array.
	for {
		args, err := redis.Strings(commands.Receive())
		if err != nil || len(args) == 0 {
			return
		}
		reply, err := m.runCounterCommand(ctx, args[0], args[len(args)-1])
		if err != nil {
			return
		}
		if _, err := fmt.Fprint(conn, reply, "\r\n"); err != nil {
			return
		}
	}
}

// runCounterCommand returns the encoded reply to a command. Only GET and INCR use the key.
func (m *member) runCounterCommand(ctx context.Context, command, key string) (string, error) {
	switch command {
	case "PING":
		return "+PONG", nil
	case "INFO":
		_, isPrimary, syncStandby := m.storage.state()
		info := fmt.Sprintf("# Replication\r\nrole:%s\r\nmaster_replid:%s\r\n", roleName(isPrimary), m.name)
		if syncStandby != "" {
			info += "min_slaves_good_slaves:1\r\n"
		}
		return fmt.Sprintf("$%d\r\n%s", len(info), info), nil
	case "GET":
		return fmt.Sprintf(":%d", m.storage.countIncrements(counterID(key))), nil
	case "INCR":
		err := m.storage.commit(ctx, counterID(key)<<32|lastIncrement.Add(1))
		return fmt.Sprintf(":%d", m.storage.countIncrements(counterID(key))), err
	case "WAIT": // The reply is the number of standbys that have all rows.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if m.storage.awaitStandby(ctx) == nil {
			return ":1", nil
		}
		return ":0", nil
	}
	return "-ERR unknown command", nil
}

// countIncrements returns the value of a counter, which is the number of its rows.
func (s *storage) countIncrements(id int64) (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range s.rows {
		if row>>32 == id {
			count++
		}
	}
	return count
}
