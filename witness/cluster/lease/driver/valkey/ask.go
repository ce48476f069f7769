package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/gomodule/redigo/redis"
)

type command []any

// dial opens a connection to a server.
type dial func(context.Context) (net.Conn, error)

func (s *server) local(ctx context.Context) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", s.Socket)
}

// ask sends commands in one piece, on a new connection, and returns their replies; a refusal is a reply.
func (s *server) ask(ctx context.Context, to dial, commands ...command) ([]any, error) {
	raw, err := to(ctx)
	if err != nil {
		return nil, fmt.Errorf("the server cannot be reached: %w", err)
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })() // which ends the wait
	conn := redis.NewConn(raw, 0, 0)
	if s.PasswordFile != "" {
		password, err := os.ReadFile(s.PasswordFile)
		if err == nil {
			_, err = conn.Do("AUTH", cmp.Or(s.User, "default"), strings.TrimRight(string(password), "\r\n"))
		}
		if err != nil {
			return nil, fmt.Errorf("cannot log in with the password in %s: %w", s.PasswordFile, cmp.Or(ctx.Err(), err))
		}
	}
	for _, c := range commands {
		_ = conn.Send(c[0].(string), c[1:]...) // Do tells
	}
	if err := ctx.Err(); err != nil { // the lease may have ended meanwhile
		return nil, err
	}
	replies, err := redis.Values(conn.Do(""))
	if err != nil {
		return nil, fmt.Errorf("the server does not answer: %w", cmp.Or(ctx.Err(), err))
	}
	return replies, nil
}

// do is ask for commands that all have to succeed.
func (s *server) do(ctx context.Context, to dial, commands ...command) ([]any, error) {
	replies, err := s.ask(ctx, to, commands...)
	for i, reply := range replies {
		if refused := refusal(reply); refused != nil {
			err = errors.Join(err, fmt.Errorf("the server refuses %v: %w", commands[i][:min(2, len(commands[i]))], refused))
		}
	}
	return replies, err
}

func refusal(reply any) error {
	err, _ := reply.(error)
	return err
}

// look asks a server all that the driver goes by.
func (s *server) look(ctx context.Context, at dial) (state, error) {
	questions := []command{
		{"INFO", "server", "persistence", "stats", "replication", "keyspace"},
		{"CONFIG", "GET", "dir", "dbfilename", "min-replicas-max-lag", "replica-read-only"},
		{"GET", markKey},
		{"PING"},
	}
	replies, err := s.ask(ctx, at, questions...)
	if err != nil && ctx.Err() == nil { // Demote closes the connections of all others
		replies, err = s.ask(ctx, at, questions...)
	}
	if err != nil {
		return state{}, err
	}
	text, err := redis.String(replies[0], nil)
	settings, serr := redis.StringMap(replies[1], nil)
	if err := cmp.Or(err, serr); err != nil {
		return state{}, fmt.Errorf("the server refuses INFO or CONFIG GET: %w", err)
	}
	st := state{info: settings, trouble: refusal(replies[3])}
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			st.info[key] = value
		}
	}
	raw, _ := replies[2].([]byte) // none, or a refusal
	st.mark = readMark(raw)
	return st, nil
}
