package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// fields are named values from INFO, CONFIG GET or CLIENT LIST.
type fields map[string]string

// number returns 0 for a value that is missing or negative.
func (f fields) number(name string) uint64 {
	n, _ := strconv.ParseUint(f[name], 10, 64)
	return n
}

// parseFields parses items such as "name=value" that are separated by a string.
func parseFields(text, separator, assignment string) fields {
	f := fields{}
	for item := range strings.SplitSeq(text, separator) {
		if name, value, ok := strings.Cut(strings.TrimSpace(item), assignment); ok {
			f[name] = value
		}
	}
	return f
}

func parseInfo(reply any) fields {
	text, _ := reply.([]byte)
	return parseFields(string(text), "\n", ":")
}

// parseSettings returns nil if CONFIG GET has failed.
func parseSettings(reply any) fields {
	settings, _ := redis.StringMap(reply, nil)
	return settings
}

// parseClients returns nil if CLIENT LIST has failed.
func parseClients(reply any) (clients []fields) {
	text, _ := reply.([]byte)
	for line := range strings.Lines(string(text)) {
		clients = append(clients, parseFields(line, " ", "="))
	}
	return clients
}

// state is one observation of a server. Its methods have no side effects.
type state struct {
	info     fields
	settings fields   // Empty if the agent cannot run CONFIG GET.
	source   fields   // A replica's connection to its source, if CLIENT LIST shows one.
	clients  []fields // The connections of the server's replicas, if CLIENT LIST shows them.
	mark     mark
	markErr  error // The server's reply if the position key could not be read.
	pingErr  error // The server's reply if PING has failed.

	// restored is the exact position of a restarted replica, if a checkpoint has recorded it.
	restored api.Position
}

var (
	getInfo = command{
		"INFO", "server", "clients", "memory", "persistence", "stats", "replication", "commandstats", "keyspace",
	}

	getSettings = command{
		"CONFIG", "GET", "dir", "dbfilename", "save", "bind", "port", "protected-mode", "requirepass",
		"masteruser", "masterauth", "min-replicas-to-write", "min-replicas-max-lag", "replica-priority",
		"replica-read-only", "replica-serve-stale-data", "replica-ignore-maxmemory", "tls-port", "tls-replication",
		"tls-cert-file", "tls-key-file", "tls-client-cert-file", "tls-client-key-file", "tls-ca-cert-file",
		"tls-ca-cert-dir", "appenddirname", "logfile", "appendfsync", "no-appendfsync-on-rewrite",
	}

	getMark      = command{"GET", PositionKey}
	listSource   = command{"CLIENT", "LIST", "TYPE", "master"}
	listReplicas = command{"CLIENT", "LIST", "TYPE", "replica"}
)

// readState queries the local server and changes nothing.
func (s *server) readState(ctx context.Context) (state, error) {
	// The position key is read before INFO, so that it is never ahead of the offset in INFO.
	replies, err := s.queryLocal(ctx, command{"PING"}, getMark, getInfo, getSettings, listSource, listReplicas)
	if err != nil {
		return state{}, err
	}
	if err := rejection(getInfo, replies[2]); err != nil {
		return state{}, err
	}
	st := state{
		info:     parseInfo(replies[2]),
		settings: parseSettings(replies[3]),
		clients:  parseClients(replies[5]),
	}
	st.pingErr, _ = replies[0].(error)
	st.setMark(replies[1])
	if sources := parseClients(replies[4]); len(sources) > 0 {
		st.source = sources[0]
	}
	return st, nil
}

// look is like readState, but also determines the position of a disconnected replica. That may
// require a checkpoint, or a change of `replica-serve-stale-data` for one command.
func (s *server) look(ctx context.Context) (state, error) {
	st, err := s.readState(ctx)
	if err != nil {
		return st, err
	}
	if hasCode(st.markErr, "MASTERDOWN") {
		reply, err := s.queryStale(ctx, st, getMark)
		if err != nil {
			return st, err
		}
		st.setMark(reply)
	}
	if !st.isPrimary() && !st.isLinkUp() && !st.hasExactOffset() {
		st.restored = readCheckpoint(st)
	}
	return st, nil
}

// queryStale runs a command that a disconnected replica rejects if it has
// `replica-serve-stale-data no`. The setting is changed and restored in one pipeline.
func (s *server) queryStale(ctx context.Context, st state, c command) (reply any, err error) {
	const setting = "replica-serve-stale-data"
	commands := []command{c}
	if st.settings[setting] == "no" {
		commands = []command{{"CONFIG", "SET", setting, "yes"}, c, {"CONFIG", "SET", setting, "no"}}
	}
	replies, err := s.control.query(ctx, st.run(), commands...)
	if err != nil {
		return nil, err
	}
	return replies[len(replies)/2], nil
}

// queryLocal runs commands on the local server. If the server does not answer although its main
// thread makes progress, the error wraps [driver.ErrBusy].
func (s *server) queryLocal(ctx context.Context, commands ...command) ([]any, error) {
	const settle = 50 * time.Millisecond // By then, the connection and its process are known.
	var before atomic.Pointer[activity]
	timer := time.AfterFunc(settle, func() { before.Store(s.control.activity()) })
	defer timer.Stop()
	replies, err := s.control.query(ctx, anyRun, commands...)
	if errors.Is(err, context.DeadlineExceeded) && s.control.activity().progressedSince(before.Load()) {
		return nil, fmt.Errorf("%w. Its process is running but does not respond, "+
			"which happens during a slow command or CLIENT PAUSE. Check SLOWLOG GET afterward", driver.ErrBusy)
	}
	return replies, err
}

func (st state) run() string      { return st.info["run_id"] }
func (st state) isPrimary() bool  { return st.info["role"] == "master" }
func (st state) hasAOF() bool     { return st.info["aof_enabled"] == "1" }
func (st state) isLoading() bool  { return st.info["loading"] == "1" || st.info["async_loading"] == "1" }
func (st state) isLinkUp() bool   { return st.info["master_link_status"] == "up" }
func (st state) isSyncing() bool  { return st.info["master_sync_in_progress"] == "1" }
func (st state) isParked() bool   { return !st.isPrimary() && st.info["master_port"] == "0" }
func (st state) isWritable() bool { return st.isPrimary() || st.info["slave_read_only"] == "0" }

// hasBacklog reports whether the offset grows with the writes. It does not before the first replica
// has connected, or after most restarts.
func (st state) hasBacklog() bool { return st.info["repl_backlog_active"] == "1" }

func (st state) isEmpty() bool {
	for name := range st.info {
		if strings.HasPrefix(name, "db") {
			return false
		}
	}
	return true
}

// target returns the host and port from which a replica is configured to replicate.
func (st state) target() string {
	return net.JoinHostPort(st.info["master_host"], st.info["master_port"])
}

// sourceAddress returns the IP address of a replica's source, even if it is configured by name.
func (st state) sourceAddress() string {
	return cmp.Or(hostOf(st.source["addr"]), st.info["master_host"])
}

// isApplyBlocked reports whether a replica has received commands that it may not execute yet,
// because it is paused. A command that has only arrived in part does not count.
func (st state) isApplyBlocked() bool {
	if st.source != nil {
		return strings.Contains(st.source["flags"], "b")
	}
	unapplied := st.info.number("slave_read_repl_offset") > st.info.number("slave_repl_offset")
	return unapplied && st.info.number("blocked_clients") > 0
}

// calls returns how often the server has executed a command, such as "config|set".
func (st state) calls(name string) uint64 {
	return parseFields(st.info["cmdstat_"+name], ",", "=").number("calls")
}

// syncCount returns how often a replica has connected to the server.
func (st state) syncCount() uint64 {
	return st.info.number("sync_full") + st.info.number("sync_partial_ok")
}

// path resolves a file name of the server's configuration. An empty name stays empty.
func (st state) path(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(st.settings["dir"], name)
}

// plainPort and tlsPort return 0 if the server does not listen with that protocol.
func (st state) tlsPort() uint16 { return uint16(st.settings.number("tls-port")) }

func (st state) plainPort() uint16 {
	if len(st.settings) == 0 {
		return uint16(st.info.number("tcp_port"))
	}
	return uint16(st.settings.number("port"))
}

func (st state) listensOn(port uint16) bool {
	return port != 0 && (port == st.plainPort() || port == st.tlsPort())
}

func (st state) replicatesWithTLS() bool { return st.settings["tls-replication"] == "yes" }

// release is a product and its version without the patch level.
type release struct {
	product      string
	major, minor int
}

func releaseOf(info fields) release {
	r := release{product: "Redis"}
	version := info["redis_version"] // Valkey always reports 7.2.4 here.
	if own, ok := info["valkey_version"]; ok {
		r.product = "Valkey"
		version = own
	}
	_, _ = fmt.Sscanf(version, "%d.%d", &r.major, &r.minor) // An unreadable version counts as 0.0.
	return r
}

func (r release) String() string { return fmt.Sprintf("%s %d.%d", r.product, r.major, r.minor) }

func (r release) isAtLeast(other release) bool {
	return cmp.Or(cmp.Compare(r.major, other.major), cmp.Compare(r.minor, other.minor)) >= 0
}

// checkCanReplicate returns an error if this release may be unable to read the primary's snapshots.
// A replica would find that out only after deleting its own data. Valkey is a fork of Redis 7.2,
// and the two formats have differed since.
func (r release) checkCanReplicate(primary release) error {
	if r.product == primary.product && r.isAtLeast(primary) {
		return nil
	}
	fork := release{major: 7, minor: 2}
	if r.product == "Valkey" && primary.product == "Redis" && fork.isAtLeast(primary) {
		return nil
	}
	return fmt.Errorf("this server (%s) cannot replicate from the primary (%s). An attempt could erase this server's data. "+
		"Install the primary's version on this host", r, primary)
}

// checkSupported returns an error for a server that the driver must not change.
func checkSupported(info fields) error {
	const supported = "Use Valkey, or Redis 7.0 or later"
	r := releaseOf(info)
	switch mode := cmp.Or(info["server_mode"], info["redis_mode"]); {
	case info["dragonfly_version"] != "":
		return errors.New("this server is Dragonfly, which is not supported. " + supported)
	case strings.Contains(filepath.Base(info["executable"]), "keydb"):
		return errors.New("this server is KeyDB, which is not supported. " + supported)
	case mode == "sentinel":
		return errors.New("the socket belongs to a Sentinel. Set `socket` in agent.yaml to the unixsocket of the data server")
	case mode == "cluster":
		return errors.New("cluster mode (cluster-enabled yes) is not supported, because it has its own failover")
	case r.major < 7:
		return fmt.Errorf("this server is %s, which is not supported. %s", r, supported)
	}
	return nil
}

// isAtMaxClients reports whether the server rejects new connections. Replicas count as clients.
func (st state) isAtMaxClients() bool {
	limit := st.info.number("maxclients")
	return limit > 0 && st.info.number("connected_clients")+st.info.number("connected_slaves") >= limit
}
