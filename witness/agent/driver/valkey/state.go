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
)

// fields are named values from INFO, CONFIG GET or CLIENT LIST.
type fields map[string]string

// number returns a value as an integer, or 0 if it is missing or negative.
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

// parseSettings parses the reply to CONFIG GET. It returns nil if the command has failed.
func parseSettings(reply any) fields {
	settings, _ := redis.StringMap(reply, nil)
	return settings
}

// parseClients parses the reply to CLIENT LIST. It returns nil if the command has failed.
func parseClients(reply any) (clients []fields) {
	text, _ := reply.([]byte)
	for line := range strings.Lines(string(text)) {
		clients = append(clients, parseFields(line, " ", "="))
	}
	return clients
}

// serverState is one observation of a server. Its methods have no side effects.
type serverState struct {
	info     fields
	settings fields   // settings is empty if the agent cannot run CONFIG GET.
	source   fields   // source is a replica's connection to its source, if CLIENT LIST shows one.
	clients  []fields // clients lists the connections of the server's replicas, if CLIENT LIST shows them.
	// mark is the value of the position key, in which a primary records its position.
	mark    positionMark
	markErr error // markErr is the server's reply if the position key could not be read.
	pingErr error // pingErr is the server's reply if PING has failed.

	// restored has the exact position of a restarted replica. It is nil without a valid checkpoint.
	restored *checkpoint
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
func (s *server) readState(ctx context.Context) (serverState, error) {
	// The position key is read before INFO, so that it is never ahead of the offset in INFO.
	replies, err := s.queryLocal(ctx, command{"PING"}, getMark, getInfo, getSettings, listSource, listReplicas)
	if err != nil {
		return serverState{}, err
	}
	if err := replyError(getInfo, replies[2]); err != nil {
		return serverState{}, err
	}
	st := serverState{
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

// readStateWithPosition is like readState, but also determines the position of a disconnected
// replica. That may require reading the checkpoint file, or changing `replica-serve-stale-data` for
// one command.
func (s *server) readStateWithPosition(ctx context.Context) (serverState, error) {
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
func (s *server) queryStale(ctx context.Context, st serverState, c command) (reply any, err error) {
	const setting = "replica-serve-stale-data"
	commands := []command{c}
	if st.settings[setting] == "no" {
		commands = []command{{"CONFIG", "SET", setting, "yes"}, c, {"CONFIG", "SET", setting, "no"}}
	}
	replies, err := s.control.query(ctx, st.runID(), commands...)
	if err != nil {
		return nil, err
	}
	// The reply to c is the middle one, with or without the two CONFIG SET commands.
	return replies[len(replies)/2], nil
}

// queryLocal runs commands on the local server. If the server does not answer although its main
// thread makes progress, the error wraps [driver.ErrBusy].
func (s *server) queryLocal(ctx context.Context, commands ...command) ([]any, error) {
	const settle = 50 * time.Millisecond // By then, the connection and its process are known.
	var before atomic.Pointer[threadActivity]
	timer := time.AfterFunc(settle, func() { before.Store(s.control.sampleActivity()) })
	defer timer.Stop()
	replies, err := s.control.query(ctx, anyRunID, commands...)
	if errors.Is(err, context.DeadlineExceeded) && s.control.sampleActivity().progressedSince(before.Load()) {
		return nil, fmt.Errorf("%w. A slow command or CLIENT PAUSE is the likely cause. When the server responds "+
			"again, run SLOWLOG GET to find slow commands", driver.ErrBusy)
	}
	return replies, err
}

// runID returns the random identifier that the server chooses at each start.
func (st serverState) runID() string   { return st.info["run_id"] }
func (st serverState) isPrimary() bool { return st.info["role"] == "master" }
func (st serverState) hasAOF() bool    { return st.info["aof_enabled"] == "1" }
func (st serverState) isLoading() bool {
	return st.info["loading"] == "1" || st.info["async_loading"] == "1"
}
func (st serverState) isLinkUp() bool  { return st.info["master_link_status"] == "up" }
func (st serverState) isSyncing() bool { return st.info["master_sync_in_progress"] == "1" }

// isParked reports whether the server is a replica of port 0, at which nothing can listen. A parked
// server neither accepts writes nor replicates.
func (st serverState) isParked() bool { return !st.isPrimary() && st.info["master_port"] == "0" }

func (st serverState) isWritable() bool { return st.isPrimary() || st.info["slave_read_only"] == "0" }

// hasBacklog reports whether the offset grows with the writes. It does not before the first replica
// has connected, or after most restarts.
func (st serverState) hasBacklog() bool { return st.info["repl_backlog_active"] == "1" }

// isEmpty reports whether the server has no keys. INFO has a "dbN" entry for each database with
// keys. The driver uses the result to detect a replica that has lost its data, and a server that
// has nothing to lose by following a primary.
func (st serverState) isEmpty() bool {
	for name := range st.info {
		if strings.HasPrefix(name, "db") {
			return false
		}
	}
	return true
}

// configuredSource returns the host and port from which a replica is configured to replicate.
func (st serverState) configuredSource() string {
	return net.JoinHostPort(st.info["master_host"], st.info["master_port"])
}

// sourceAddress returns the IP address of a replica's source, even if it is configured by name.
func (st serverState) sourceAddress() string {
	return cmp.Or(hostOf(st.source["addr"]), st.info["master_host"])
}

// isApplyBlocked reports whether a replica has received commands that it may not execute yet,
// because it is paused. A command that has only arrived in part does not count. A promotion waits
// until the replica has applied those commands.
func (st serverState) isApplyBlocked() bool {
	if st.source != nil {
		return strings.Contains(st.source["flags"], "b")
	}
	unapplied := st.info.number("slave_read_repl_offset") > st.info.number("slave_repl_offset")
	return unapplied && st.info.number("blocked_clients") > 0
}

// commandCalls returns how often the server has executed a command, such as "config|set".
func (st serverState) commandCalls(name string) uint64 {
	return parseFields(st.info["cmdstat_"+name], ",", "=").number("calls")
}

// syncCount returns how often a replica has connected to the server.
func (st serverState) syncCount() uint64 {
	return st.info.number("sync_full") + st.info.number("sync_partial_ok")
}

// resolvePath resolves a file name of the server's configuration. An empty name stays empty.
func (st serverState) resolvePath(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(st.settings["dir"], name)
}

// tlsPort returns the server's TLS port, or 0 if it has none.
func (st serverState) tlsPort() uint16 { return uint16(st.settings.number("tls-port")) }

// plainPort returns the server's unencrypted port, or 0 if it has none. It falls back to INFO if
// the settings are unknown.
func (st serverState) plainPort() uint16 {
	if len(st.settings) == 0 {
		return uint16(st.info.number("tcp_port"))
	}
	return uint16(st.settings.number("port"))
}

func (st serverState) listensOn(port uint16) bool {
	return port != 0 && (port == st.plainPort() || port == st.tlsPort())
}

func (st serverState) replicatesWithTLS() bool { return st.settings["tls-replication"] == "yes" }

// release is a product and its version without the patch level.
type release struct {
	product      string
	major, minor int
}

// releaseOf returns the product and version that a server reports in INFO.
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

// isAtLeast reports whether r has the same or a later version than other. It ignores the product.
func (r release) isAtLeast(other release) bool {
	if r.major != other.major {
		return r.major > other.major
	}
	return r.minor >= other.minor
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
	return fmt.Errorf("this server (%s) cannot replicate from the primary (%s). "+
		"The versions are incompatible, and trying to replicate could erase this server's data. "+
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
		return errors.New("the configured socket belongs to a Sentinel, not to a data server. Set `socket` in " +
			"agent.yaml to the `unixsocket` path of the Redis or Valkey server that stores the data")
	case mode == "cluster":
		return errors.New("cluster mode (cluster-enabled yes) is not supported, because it has its own failover")
	case r.major < 7:
		return fmt.Errorf("this server is %s, which is not supported. %s", r, supported)
	}
	return nil
}

// isAtMaxClients reports whether the server rejects new connections. Replicas count as clients.
func (st serverState) isAtMaxClients() bool {
	limit := st.info.number("maxclients")
	return limit > 0 && st.info.number("connected_clients")+st.info.number("connected_slaves") >= limit
}
