package haproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/recovery/drain"
)

// api is the runtime API of one HAProxy process. See management.txt, sections 9.3 and 9.4.
type api struct {
	dial    drain.Dial
	address string
	prefix  string // prefix selects a worker if the address is that of the master CLI.
}

// server is one line of "show servers state".
type server struct {
	backend, name, address, port string
	fqdn                         string // fqdn is the host name in the configuration, or "".

	running        bool // The server's health checks pass.
	drained        bool // A command has drained the server.
	inMaintenance  bool // A command, an agent or "disabled" has put the server into maintenance.
	usable         bool // The server gets new sessions.
	hasHealthCheck bool
	hasAgentCheck  bool
	// followsResolver means that a DNS resolver decides which member the server connects to.
	followsResolver bool
}

func (s server) String() string { return s.backend + "/" + s.name }

// scanResponse sends a command over a new connection, and passes each line of the response to
// visit. It reads at most limit bytes.
func (a api) scanResponse(ctx context.Context, command string, limit int64, visit func(line string)) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := drain.Connect(ctx, a.dial, a.address)
	if err != nil {
		return fmt.Errorf("cannot connect to the runtime API. "+
			"HAProxy needs `stats socket ipv4@%s level admin`, "+
			"and the witnesses must be able to reach that address. Cause: %w",
			a.address, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, a.prefix+command+"\n"); err != nil {
		return err
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && (a.prefix != "" || command == listProcesses) {
		// The master CLI keeps the connection open until the client has closed its side. If this
		// call fails, the read below fails too.
		_ = half.CloseWrite()
	}
	lines := bufio.NewScanner(io.LimitReader(conn, limit))
	for lines.Scan() {
		visit(lines.Text())
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("no response to %q: %w", command, err)
	}
	return nil
}

// query sends a command, and returns its response without surrounding white space.
func (a api) query(ctx context.Context, command string) (string, error) {
	var response strings.Builder
	err := a.scanResponse(ctx, command, 1<<20, func(line string) { response.WriteString(line + "\n") })
	return strings.TrimSpace(response.String()), err
}

// runCommands sends commands that respond only if they fail, and stops at the first failure.
func (a api) runCommands(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		response, err := a.query(ctx, command)
		if err != nil {
			return err
		}
		if response != "" {
			return drain.PermanentError(fmt.Sprintf("the command %q failed. "+
				"Check that the stats socket has `level admin`. Response: %.100q", command, response))
		}
	}
	return nil
}

const listProcesses = "show proc"

// listWorkers returns the current HAProxy process, and the processes that a reload has replaced but
// that still have sessions. Only the master CLI can reach the replaced ones. For an ordinary stats
// socket, it returns the receiver and no old processes.
func (a api) listWorkers(ctx context.Context) (current api, old []api, err error) {
	response, err := a.query(ctx, listProcesses)
	if err != nil || !strings.HasPrefix(response, "#<PID>") {
		return a, nil, err
	}
	section := ""
	for line := range strings.Lines(response) {
		fields := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "# "):
			section = strings.TrimSpace(line[2:])
		case len(fields) < 2 || fields[1] != "worker" || !drain.IsSafeName(fields[0]):
		case section == "workers":
			current = api{a.dial, a.address, "@!" + fields[0] + " "}
		case section == "old workers":
			old = append(old, api{a.dial, a.address, "@!" + fields[0] + " "})
		}
	}
	if current.prefix == "" {
		return a, nil, fmt.Errorf("the HAProxy master process has no running worker. Check the HAProxy log. "+
			"Output of `show proc`: %.200q", response)
	}
	return current, old, nil
}

// listServers returns the servers of the given backends. It omits servers whose names are not safe
// to use in a command, and returns a permanent error for a backend without servers.
func (a api) listServers(ctx context.Context, backends []string) (all []server, err error) {
	for _, backend := range backends {
		response, err := a.query(ctx, "show servers state "+backend)
		if err != nil {
			return nil, err
		}
		rows := parseTable(strings.TrimPrefix(response, "1\n"), " ")
		if len(rows) == 0 {
			return nil, drain.PermanentError(fmt.Sprintf("no servers were found in backend %s. "+
				"Correct the endpoint's `backend` setting. HAProxy's response: %.60q",
				backend, response))
		}
		for _, row := range rows {
			if !drain.IsSafeName(row["srv_name"]) {
				continue
			}
			s := parseServer(backend, row)
			if s.fqdn != "" && !s.followsResolver {
				if s.followsResolver, err = a.hasResolver(ctx, s); err != nil {
					return nil, err
				}
			}
			all = append(all, s)
		}
	}
	return all, nil
}

// parseServer converts a row of "show servers state" into a server. The constants are bits of the
// columns for the administrative state and for the state of the checks.
func parseServer(backend string, row map[string]string) server {
	const forcedMaint, forcedDrain = 0x01, 0x08
	const configuredMaint = 0x04 // This flag stays set after a command has ended the maintenance.
	const enabled, configured = 0x04, 0x02
	number := func(column string) int {
		n, _ := strconv.Atoi(row[column]) // A missing column counts as 0.
		return n
	}
	admin := number("srv_admin_state")
	s := server{backend: backend, name: row["srv_name"], address: row["srv_addr"], port: row["srv_port"]}
	s.running = number("srv_op_state") != 0
	s.drained = admin&forcedDrain != 0
	s.inMaintenance = admin&forcedMaint != 0
	s.usable = s.running && admin&^configuredMaint == 0
	s.hasHealthCheck = number("srv_check_state")&enabled != 0
	s.hasAgentCheck = number("srv_agent_state")&configured != 0
	s.followsResolver = row["srvrecord"] != "-"
	if name := row["srv_fqdn"]; name != "-" && drain.IsSafeName(name) {
		s.fqdn = name
	}
	return s
}

// hasResolver reports whether HAProxy resolves a server's name again after its start. No list shows
// that, but setting the name that the server already has is rejected without a resolver.
func (a api) hasResolver(ctx context.Context, s server) (bool, error) {
	response, err := a.query(ctx, fmt.Sprintf("set server %s fqdn %s", s, s.fqdn))
	return strings.Contains(response, "no need to change"), err
}

// readStatistic returns one column of "show stat" for a server, or "" if the server is not listed.
func (a api) readStatistic(ctx context.Context, s server, column string) (string, error) {
	response, err := a.query(ctx, "show stat "+s.backend+" 4 -1")
	for _, row := range parseTable(response, ",") {
		if row["svname"] == s.name {
			return row[column], err
		}
	}
	return "", err
}

// countSessions returns the total number of open sessions on the given servers. A drain uses the
// number to decide when to stop waiting for clients.
func (a api) countSessions(ctx context.Context, servers []server) (n int, err error) {
	for _, s := range servers {
		text, err := a.readStatistic(ctx, s, "scur")
		if err != nil {
			return 0, err
		}
		open, _ := strconv.Atoi(text) // A server that was just removed has no sessions.
		n += open
	}
	return n, nil
}

// session is a client's connection to a server.
type session struct {
	id     string
	server server // Only the backend, the name, the address and the port are set.

	isAbandoned  bool // The client has closed its side, and the server has not reacted yet.
	isConnecting bool // The server has not accepted the connection yet.
}

// isInUse reports whether a client can send requests to the server. The other sessions can outlast
// a command to shut them down. See findings/haproxy-shutdown-leaves-sessions.sh.
func (s *session) isInUse() bool { return !s.isAbandoned && !s.isConnecting }

var (
	sessionStart     = regexp.MustCompile(`^(0x[0-9a-f]+): `)
	sessionBackend   = regexp.MustCompile(`^ +backend=(\S+)`)
	sessionServer    = regexp.MustCompile(`^ +server=(\S+) \(id=-?\d+\)(?: addr=(\S+):(\d+))?`)
	connectionFlags  = regexp.MustCompile(`^ +flags=0x([0-9a-f]+) fd=`)
	serverConnecting = regexp.MustCompile(`^ +(scb|si\[1\])=.*\bstate=(REQ|QUE|TAR|ASS|CON|CER)\b`)
)

// listSessions returns the sessions with the addresses to which they are connected. A session keeps
// its address when a resolver changes the address of its server. The driver uses the list to end
// the sessions on members other than the primary, and to tell which sessions are still in use.
func (a api) listSessions(ctx context.Context) (all []*session, err error) {
	const readShutdown = 0x40000 // This is CO_FL_SOCK_RD_SH in HAProxy's connection-t.h.
	s := &session{}
	followsClientConnection := false
	err = a.scanResponse(ctx, "show sess all", 256<<20, func(line string) {
		if m := sessionStart.FindStringSubmatch(line); m != nil {
			s = &session{id: m[1]}
			all = append(all, s)
		} else if m := sessionBackend.FindStringSubmatch(line); m != nil {
			s.server.backend = m[1]
		} else if m := sessionServer.FindStringSubmatch(line); m != nil {
			s.server.name = m[1]
			s.server.address = m[2]
			s.server.port = m[3]
		} else if m := connectionFlags.FindStringSubmatch(line); m != nil && followsClientConnection {
			flags, _ := strconv.ParseUint(m[1], 16, 64) // The pattern admits only hexadecimal digits.
			s.isAbandoned = flags&readShutdown != 0
		} else if serverConnecting.MatchString(line) {
			s.isConnecting = true
		}
		followsClientConnection = strings.HasPrefix(strings.TrimSpace(line), "co0=")
	})
	return all, err
}

// parseTable parses the lines below a heading such as "# name name" into maps by column name. The
// columns are looked up by name because new HAProxy versions add columns.
func parseTable(text, separator string) (rows []map[string]string) {
	heading, body, _ := strings.Cut(text, "\n")
	heading, ok := strings.CutPrefix(heading, "# ")
	if !ok {
		return nil
	}
	names := strings.Split(heading, separator)
	for line := range strings.Lines(body) {
		row := map[string]string{}
		for i, value := range strings.Split(strings.TrimSpace(line), separator) {
			if i < len(names) {
				row[names[i]] = value
			}
		}
		rows = append(rows, row)
	}
	return rows
}
