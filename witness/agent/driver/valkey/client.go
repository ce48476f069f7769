package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/witness/agent/driver"
)

// command is the original name of a command, followed by its arguments.
type command []any

// String returns the name of the command with its subcommand. It never includes a secret.
func (c command) String() string {
	if c[0] == "CONFIG" || c[0] == "CLIENT" {
		return fmt.Sprintf("%s %s", c[0], c[1])
	}
	return fmt.Sprint(c[0])
}

// anyRunID is passed instead of a run_id for commands that are valid for any process of the server.
// The run_id is the random identifier that a server chooses at each start.
const anyRunID = ""

var (
	errClosed    = errors.New("the server closed the connection")
	errRestarted = errors.New("the server has restarted since the agent last queried it")
)

// client keeps one connection to a server, and opens it again when it is lost. A connection that
// stays open keeps working when the server reaches maxclients or its password changes.
// A client is safe for concurrent use.
type client struct {
	config *Config
	dial   func(context.Context) (net.Conn, error)
	inUse  chan struct{} // inUse holds a value while a caller uses the connection.
	conn   atomic.Pointer[connection]

	// findPID returns the process at the other end of a new connection, or 0 for a remote server.
	findPID func(net.Conn) (int, error)
}

func newClient(config *Config, dial func(context.Context) (net.Conn, error)) *client {
	return &client{config: config, dial: dial, inUse: make(chan struct{}, 1), findPID: peerPID}
}

// execAll is like query, but discards the replies, and returns an error if any command has failed.
func (c *client) execAll(ctx context.Context, runID string, commands ...command) error {
	replies, err := c.query(ctx, runID, commands...)
	for i, reply := range replies {
		err = errors.Join(err, replyError(commands[i], reply))
	}
	return err
}

// query is like sendOnce, but repeats the commands once if the server closes the connection.
func (c *client) query(ctx context.Context, runID string, commands ...command) ([]any, error) {
	replies, _, err := c.sendOnce(ctx, runID, commands...)
	if errors.Is(err, errClosed) {
		replies, _, err = c.sendOnce(ctx, runID, commands...)
	}
	return replies, err
}

// sendOnce sends commands in one pipeline and returns their replies, which may be error replies. It
// sends nothing to a process whose run_id differs from runID: a command that was chosen for the
// data of one process must not reach a restarted, and perhaps empty, server. If sent is false, the
// server has not received the commands and never will.
func (c *client) sendOnce(
	ctx context.Context, runID string, commands ...command,
) (replies []any, sent bool, err error) {
	select {
	case c.inUse <- struct{}{}:
		defer func() { <-c.inUse }()
	case <-ctx.Done():
		return nil, false, noResponseError(ctx)
	}
	conn, err := c.connect(ctx)
	if err != nil {
		return nil, false, err
	}
	if runID != anyRunID && runID != conn.runID {
		return nil, false, errRestarted
	}
	if err := ctx.Err(); err != nil { // The lease may have ended in the meantime.
		return nil, false, noResponseError(ctx)
	}
	replies, err = conn.roundTrip(ctx, c.config, commands...)
	if err != nil {
		return nil, true, err
	}
	if hasCode(replies[0], "NOAUTH") || hasCode(replies[0], "NOPERM") {
		conn.ready = false // Log in again, with the current content of the password file.
	}
	return replies, true, nil
}

// connect returns an authenticated connection to a supported server, without outstanding replies.
func (c *client) connect(ctx context.Context) (*connection, error) {
	conn := c.conn.Load()
	if conn == nil || conn.isClosed() {
		raw, err := c.dial(ctx)
		if err != nil {
			return nil, err
		}
		conn = newConnection(raw)
		conn.pid, _ = c.findPID(raw) // Without the process ID, a busy server looks like a hung one.
		c.conn.Store(conn)
	}
	if _, err := conn.receivePending(ctx); err != nil {
		return nil, err
	}
	if conn.ready {
		return conn, nil
	}
	return conn, c.logIn(ctx, conn)
}

// logIn authenticates the connection, checks that the server is supported, and records its run_id.
// It reads the password file every time, so that a new password needs no restart.
func (c *client) logIn(ctx context.Context, conn *connection) error {
	var commands []command
	var fileErr error
	if file := c.config.PasswordFile; file != "" {
		var password []byte
		if password, fileErr = os.ReadFile(file); fileErr == nil {
			user := cmp.Or(c.config.User, "default")
			commands = append(commands, command{"AUTH", user, strings.TrimRight(string(password), "\r\n")})
		}
	}
	commands = append(commands, command{"INFO", "server"})
	replies, err := conn.roundTrip(ctx, c.config, commands...)
	for i, reply := range replies { // A server at maxclients sends one error and closes the connection.
		if rejected := replyError(commands[i], reply); rejected != nil {
			return errors.Join(rejected, fileErr)
		}
	}
	if err != nil {
		return err
	}
	info := parseInfo(replies[len(replies)-1])
	if err := checkSupported(info); err != nil {
		return driver.MarkRefused(err)
	}
	conn.runID = info["run_id"]
	conn.ready = true
	return nil
}

// disconnect closes the connection. The next command opens a new one.
func (c *client) disconnect() {
	if conn := c.conn.Swap(nil); conn != nil {
		conn.close()
	}
}

// connection is one connection to a server. It stays usable after a timeout, because the next
// caller discards the late replies. The server therefore executes all commands in the order in
// which the agent sent them.
type connection struct {
	raw     net.Conn
	out     redis.Conn
	pid     int           // pid is the server's process, or 0 if it is unknown.
	replies chan any      // replies is closed after the last reply.
	closed  chan struct{} // closed is closed before replies.
	pending int           // pending counts the replies that have not been received.
	ready   bool          // ready reports that the agent has logged in.
	runID   string        // runID is the server's run_id.
}

// maxPipeline is larger than any pipeline that the driver sends.
const maxPipeline = 32

// keepOpen prevents redigo from closing a connection after a failed write, which would discard the
// error message that the server sent before it closed its end.
type keepOpen struct{ net.Conn }

func (keepOpen) Close() error { return nil }

func newConnection(raw net.Conn) *connection {
	c := &connection{
		raw:     raw,
		out:     redis.NewConn(keepOpen{raw}, 0, 0),
		replies: make(chan any, maxPipeline),
		closed:  make(chan struct{}),
	}
	go c.readReplies()
	return c
}

// readReplies passes the server's replies, including error replies, to c.replies until the
// connection fails. It runs in its own goroutine, so that callers can stop waiting without breaking
// the connection.
func (c *connection) readReplies() {
	defer close(c.replies)
	defer close(c.closed)
	defer c.close()
	in := redis.NewConn(c.raw, 0, 0)
	for {
		reply, err := in.Receive()
		if rejected, ok := errors.AsType[redis.Error](err); ok {
			reply = rejected
		} else if err != nil {
			return
		}
		select {
		case c.replies <- reply:
		default: // The other end sends replies to commands that it did not receive.
			return
		}
	}
}

func (c *connection) close() { _ = c.raw.Close() } // Closing twice is harmless.

func (c *connection) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

// roundTrip sends commands in one pipeline, under the names that config gives them, and waits for
// their replies. After an error, it returns the replies that did arrive.
func (c *connection) roundTrip(ctx context.Context, config *Config, commands ...command) ([]any, error) {
	for _, cmd := range commands {
		// receivePending detects a broken connection.
		_ = c.out.Send(config.commandName(cmd[0].(string)), cmd[1:]...)
	}
	_ = c.out.Flush() // receivePending detects this error too.
	c.pending += len(commands)
	return c.receivePending(ctx)
}

// receivePending waits for all outstanding replies.
func (c *connection) receivePending(ctx context.Context) (replies []any, err error) {
	for ; c.pending > 0; c.pending-- {
		select {
		case reply, ok := <-c.replies:
			if !ok {
				return replies, errClosed
			}
			replies = append(replies, reply)
		case <-ctx.Done():
			return replies, noResponseError(ctx)
		}
	}
	return replies, nil
}

// noResponseError returns the error for a context that has ended while waiting for the server.
func noResponseError(ctx context.Context) error {
	return fmt.Errorf("the server did not respond: %w", ctx.Err())
}

// errorText returns the text of an error reply, or of an error that wraps one. It returns an empty
// string for anything else.
func errorText(reply any) string {
	err, _ := reply.(error)
	rejected, _ := errors.AsType[redis.Error](err)
	return string(rejected)
}

// hasCode reports whether a reply is an error with a code such as NOPERM.
func hasCode(reply any, code string) bool { return strings.HasPrefix(errorText(reply), code+" ") }

func isUnknownCommand(reply any) bool {
	return hasCode(reply, "ERR unknown command") || hasCode(reply, "ERR unknown subcommand")
}

func isMaxClients(reply any) bool { return hasCode(reply, "ERR max number of clients") }

// isUnavailable reports whether a reply means that the agent can never run the command.
func isUnavailable(reply any) bool { return isUnknownCommand(reply) || hasCode(reply, "NOPERM") }

// replyError converts an error reply to an error that wraps [driver.ErrBusy] or
// [driver.ErrRefused]. It returns nil for any other reply.
func replyError(c command, reply any) error {
	if errorText(reply) == "" {
		return nil
	}
	if hasCode(reply, "BUSY") || hasCode(reply, "LOADING") {
		return fmt.Errorf("%w: %w", driver.ErrBusy, reply.(error))
	}
	return driver.MarkRefused(explainReply(c, reply))
}

// explainReply returns an error that quotes an error reply, and adds the operator's next step if it
// is known.
func explainReply(c command, reply any) error {
	// The server repeats the arguments of an unknown command, and they may include a password.
	text, _, _ := strings.Cut(errorText(reply), ", with args beginning with")
	quoted := redis.Error(text)
	switch {
	case isUnknownCommand(reply):
		return fmt.Errorf("the command %s is renamed or disabled. If it is disabled, enable it. If it is renamed, "+
			"add its new name to `rename_commands` in agent.yaml. The server replied: %w", c[0], quoted)
	case hasCode(reply, "NOPERM"):
		return fmt.Errorf("the agent's user may not run %s. Allow the command with ACL SETUSER. The server replied: %w",
			c, quoted)
	case hasCode(reply, "NOAUTH"), hasCode(reply, "WRONGPASS"):
		return fmt.Errorf("the agent's login failed. Check `user` and `password_file` in agent.yaml. The server "+
			"replied: %w",
			quoted)
	case isMaxClients(reply):
		return fmt.Errorf("the server has reached its connection limit. "+
			"Raise maxclients or close client connections. The server replied: %w", quoted)
	}
	return fmt.Errorf("%s failed (%w)", c, quoted)
}
