package pairhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/witness/agent/driver/valkey"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

var redisUnits = []string{"redis-server.service", "valkey-server.service", "redis.service", "valkey.service"}

// requiredCommands are the commands without which the adoption or the agent cannot work.
var requiredCommands = []string{"INFO", "CONFIG", "CLIENT", "REPLICAOF"}

// optionalCommands are the other commands that the agent runs.
var optionalCommands = []string{"AUTH", "PING", "GET", "SET", "BGSAVE", "SHUTDOWN", "PUBSUB"}

// redisServer is the Redis or Valkey server of this host.
type redisServer struct {
	request *pairproto.Request
	unit    *unit
	conn    redis.Conn

	network, address string // network and address are how this host reaches the server.
	login            pairproto.Login
	renamed          map[string]string // renamed maps the original names of commands to their new names.

	info     map[string]string
	settings map[string]string
}

// openRedis logs in to the server that runs in the unit u, at the address in its configuration
// file. Unless the operator has given a login, it tries no login, then requirepass, and then the
// replication login.
func openRedis(ctx context.Context, r *pairproto.Request, u *unit) (engine, error) {
	s := &redisServer{request: r, unit: u}
	config, err := readRedisConfig(u.command)
	if err != nil {
		return nil, unsupportedf("The server's configuration cannot be read: %s.", err)
	}
	if s.renamed, err = config.renamedCommands(); err != nil {
		return nil, err
	}
	if s.network, s.address, err = config.localAddress(); err != nil {
		return nil, err
	}
	logins := []pairproto.Login{
		{},
		{Password: config.value("requirepass")},
		{User: config.value("masteruser"), Password: config.value("masterauth")},
	}
	if r.Login.User != "" {
		logins = []pairproto.Login{r.Login}
	}
	conn, login, err := dialWithAnyLogin(ctx, s.network, s.address, logins, s.renamed)
	if err != nil {
		return nil, unsupportedf("Cannot log in to the server at %s. Use --login to name a user that may run all "+
			"commands. The error is: %s", s.address, err)
	}
	s.conn = conn
	s.login = login
	return s, nil
}

func (s *redisServer) close() { _ = s.conn.Close() }

// renamingConn sends commands under the names that rename-command has given them.
type renamingConn struct {
	redis.ConnWithTimeout
	renamed map[string]string
}

func (c renamingConn) Do(command string, args ...any) (any, error) {
	return c.ConnWithTimeout.Do(cmp.Or(c.renamed[command], command), args...)
}

// dialWithAnyLogin returns a connection with the first login that the server accepts.
func dialWithAnyLogin(
	ctx context.Context, network, address string, logins []pairproto.Login, renamed map[string]string,
) (redis.Conn, pairproto.Login, error) {
	var failure error
	for _, login := range slices.Compact(logins) {
		conn, err := redis.DialContext(ctx, network, address,
			redis.DialUsername(login.User), redis.DialPassword(login.Password), redis.DialConnectTimeout(checkTimeout),
			redis.DialReadTimeout(checkTimeout), redis.DialWriteTimeout(checkTimeout))
		if err == nil {
			conn = renamingConn{conn.(redis.ConnWithTimeout), renamed}
			if _, err = conn.Do("INFO", "server"); err == nil {
				return conn, login, nil
			}
			_ = conn.Close()
		}
		failure = err
		if !errors.As(err, new(redis.Error)) {
			break // Another login does not help against a network error.
		}
	}
	return nil, pairproto.Login{}, failure
}

// dialLocal opens another connection to this host's server, with the login that is known to work.
func (s *redisServer) dialLocal(ctx context.Context) (redis.Conn, error) {
	conn, _, err := dialWithAnyLogin(ctx, s.network, s.address, []pairproto.Login{s.login}, s.renamed)
	return conn, err
}

// do runs a command. The error names the command and its first argument only, because later
// arguments may be passwords.
func (s *redisServer) do(command string, args ...any) (any, error) {
	reply, err := s.conn.Do(command, args...)
	if err != nil {
		return nil, fmt.Errorf("`%s %v` failed: %w", command, args[0], err)
	}
	return reply, nil
}

// readStatus reads the server's INFO fields and settings into s. It fails if the server's mode or
// version is not supported.
func (s *redisServer) readStatus() error {
	info, err := redis.String(s.do("INFO", "default"))
	if err != nil {
		return err
	}
	s.info = parseFields(info, "\n", ":")
	switch mode := cmp.Or(s.info["redis_mode"], s.info["server_mode"]); {
	case mode == "cluster":
		return unsupportedf("This server runs in cluster mode (cluster-enabled yes). Redis Cluster has its own " +
			"failover and is not supported.")
	case mode != "standalone":
		return unsupportedf("%s runs in %s mode, and is not a data server. Use --unit to specify the systemd unit of "+
			"the server that stores the data.", s.unit.name, mode)
	case isOlder(s.info["redis_version"], 7, 0):
		return unsupportedf("Redis %s is not supported. Upgrade to 7.0 or later.", s.info["redis_version"])
	}
	s.settings, err = redis.StringMap(s.do("CONFIG", "GET", "*"))
	return err
}

// describeServer returns the server's version, port, replication ID and source, and the settings
// that the peer's host needs for its plan. These settings include passwords.
func (s *redisServer) describeServer(_ context.Context, _ *pairproto.Findings) (*pairproto.Server, error) {
	if err := s.readStatus(); err != nil {
		return nil, err
	}
	server := &pairproto.Server{
		Version:     "Redis " + s.info["redis_version"],
		Port:        parsePort(s.info["tcp_port"]),
		ID:          s.info["master_replid"],
		Synchronous: s.settings["min-replicas-to-write"] != "0",
		Settings:    map[string]string{"user": s.login.User, "password": s.login.Password},
	}
	server.Settings["rename-command"] = fmt.Sprint(s.renamed)
	if version := s.info["valkey_version"]; version != "" {
		server.Version = "Valkey " + version
	}
	for _, name := range []string{"protected-mode", "requirepass", "masteruser", "masterauth"} {
		server.Settings[name] = s.settings[name]
	}
	if s.info["role"] == "master" {
		return server, nil
	}
	server.Source = &pairproto.Upstream{Host: s.info["master_host"], Port: parsePort(s.info["master_port"])}
	if s.info["master_link_status"] == "up" {
		server.Source.ID = s.info["master_replid"]
	}
	return server, nil
}

// checkPeer logs in to the other server with this server's login. The adoption thus finds out in
// advance whether this host could replicate from the other server.
func (s *redisServer) checkPeer(ctx context.Context) error {
	peer := &s.request.Peer
	conn, _, err := dialWithAnyLogin(ctx, "tcp", joinPort(peer.Address, peer.Port), []pairproto.Login{s.login},
		s.renamed)
	if err != nil {
		return err
	}
	return conn.Close()
}

// saveState records the server's settings in the journal. A rollback of the adoption restores the
// settings from this record.
func (s *redisServer) saveState(_ context.Context, j *journal) error {
	j.Settings = maps.Clone(s.settings)
	// A rollback restores the replication source with REPLICAOF instead.
	delete(j.Settings, "replicaof")
	delete(j.Settings, "slaveof")
	return nil
}

// restoreState undoes the adoption's changes to the running server. It restores the saved settings
// and the replication source, deletes the agent's position key on the original primary, and has the
// Sentinels monitor the pair again. Once it has read the server's status, it continues after a
// failure and returns all errors.
func (s *redisServer) restoreState(ctx context.Context, j *journal, _ *pairproto.Findings) error {
	if err := s.readStatus(); err != nil {
		return err
	}
	source := []any{"NO", "ONE"}
	if upstream := j.Request.Self.Source; upstream != nil {
		source = []any{upstream.Host, upstream.Port}
	}
	var failures []error
	for name, value := range j.Settings {
		if s.settings[name] != value {
			_, err := s.do("CONFIG", "SET", name, value)
			failures = append(failures, err)
		}
	}
	_, err := s.do("REPLICAOF", source...)
	if j.AgentStarted && j.Request.Self.IsPrimary() {
		_, _ = s.do("DEL", valkey.PositionKey) // The key is harmless if the server rejects this.
	}
	return errors.Join(append(failures, err, s.rejoinSentinels(ctx, j.Sentinels))...)
}

// redisConfig has the directives that are needed to reach a server.
type redisConfig struct {
	directives map[string][]string
	renamed    map[string]string
}

// readRedisConfig reads the file that a command line names, and then the options on that line.
func readRedisConfig(command []string) (*redisConfig, error) {
	c := &redisConfig{directives: map[string][]string{}, renamed: map[string]string{}}
	if len(command) < 2 || !filepath.IsAbs(command[1]) {
		return nil, fmt.Errorf("the command %q in the server's systemd unit does not name a configuration file",
			strings.Join(command, " "))
	}
	if err := c.readFile(command[1], 0); err != nil {
		return nil, err
	}
	return c, c.parse(strings.ReplaceAll(" "+strings.Join(command[2:], " "), " --", "\n"), 0)
}

// readFile parses a configuration file. depth is the number of include directives that led to it.
func (c *redisConfig) readFile(path string, depth int) error {
	const maxDepth = 8
	if depth > maxDepth {
		return fmt.Errorf("the include directives are nested too deeply at %s. Check for a file that includes itself",
			path)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return c.parse(string(raw), depth)
}

// redisWord matches a word in double quotes, in single quotes, or without quotes.
var redisWord = regexp.MustCompile(`"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|\S+`)

// parse adds the directives in text to c, and follows include directives. A later directive
// replaces an earlier one with the same name.
func (c *redisConfig) parse(text string, depth int) error {
	for line := range strings.Lines(text) {
		words := redisWord.FindAllString(line, -1)
		if len(words) < 2 || strings.HasPrefix(words[0], "#") {
			continue
		}
		for i, word := range words {
			words[i] = unquote(word)
		}
		switch name := strings.ToLower(words[0]); name {
		case "include":
			paths, _ := filepath.Glob(words[1]) // The server would not have started with an invalid pattern.
			for _, path := range paths {
				if err := c.readFile(path, depth+1); err != nil {
					return err
				}
			}
		case "rename-command":
			c.renamed[strings.ToUpper(words[1])] = words[len(words)-1]
		default:
			c.directives[strings.Replace(name, "primary", "master", 1)] = words[1:] // Valkey has both names.
		}
	}
	return nil
}

// unquote removes the single or double quotes around a word of a Redis configuration file, and
// resolves its escapes.
func unquote(word string) string {
	if len(word) > 1 && word[0] == '\'' {
		return strings.ReplaceAll(word[1:len(word)-1], `\'`, "'")
	}
	if text, err := strconv.Unquote(word); err == nil && word[0] == '"' {
		return text
	}
	return word
}

func (c *redisConfig) value(name string) string { return strings.Join(c.directives[name], " ") }

// renamedCommands returns the new names of the commands that the agent runs. It fails if a required
// command is disabled.
func (c *redisConfig) renamedCommands() (map[string]string, error) {
	renamed := map[string]string{}
	for _, command := range slices.Concat(requiredCommands, optionalCommands) {
		name, isRenamed := c.renamed[command]
		if name != "" {
			renamed[command] = name
		} else if isRenamed && slices.Contains(requiredCommands, command) {
			return nil, unsupportedf("The agent needs the command %s, but rename-command has disabled it. In the "+
				"server's configuration, change `rename-command %[1]s \"\"` to use a name that is hard to guess. "+
				"Then restart the server.", command)
		}
	}
	return renamed, nil
}

// localAddress returns how this host can reach the server. It prefers the Unix socket, then the
// loopback address, and then the first bind address. It fails for a server that replicates over TLS
// or has no unencrypted port.
func (c *redisConfig) localAddress() (network, address string, err error) {
	port := cmp.Or(c.value("port"), "6379")
	if port == "0" || c.value("tls-replication") == "yes" {
		return "", "", unsupportedf(
			"This server replicates over TLS or has its unencrypted port turned off. `witnessctl cluster adopt` " +
				"supports neither. Configure the agent manually (docs/guides/redis.md).",
		)
	}
	if socket := c.value("unixsocket"); socket != "" && firstExisting([]string{socket}) != "" {
		return "unix", socket, nil
	}
	host := "127.0.0.1"
	if bound := c.directives["bind"]; len(bound) > 0 && !listensOn(bound, host) {
		host = strings.TrimPrefix(bound[0], "-")
	}
	return "tcp", net.JoinHostPort(host, port), nil
}
