package haproxy

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"quorate/witness/recovery/drain"
)

// api is the runtime API of one HAProxy. Its words are those of management.txt, section 9.3.
type api struct {
	dial    drain.Dial
	address string
}

// server is one line of "show servers state".
type server struct {
	backend, name, address, port string

	running      bool // its checks pass
	drained      bool // by an order
	maintained   bool // by an order, an agent, or "disabled"
	usable       bool // it gets new sessions
	checked      bool
	agent        bool
	followsNames bool // its address is from DNS
}

func (s server) String() string { return s.backend + "/" + s.name }

// ask sends one command over a connection of its own.
func (a api) ask(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := drain.Connect(ctx, a.dial, a.address)
	if err != nil {
		return "", fmt.Errorf("%w; it needs `stats socket ipv4@%s level admin`, and the witnesses must reach that", err, a.address)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, command+"\n"); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(io.LimitReader(conn, 1<<20))
	if err != nil {
		return "", fmt.Errorf("no answer to %q: %w", command, err)
	}
	return strings.TrimSpace(string(answer)), nil
}

// order sends commands whose answer is empty if they were obeyed.
func (a api) order(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		answer, err := a.ask(ctx, command)
		if err != nil {
			return err
		}
		if answer != "" {
			return drain.Refusal(fmt.Sprintf("%q is answered with %.100q; the socket needs `level admin`", command, answer))
		}
	}
	return nil
}

func (a api) servers(ctx context.Context, backends []string) (all []server, err error) {
	for _, backend := range backends {
		answer, err := a.ask(ctx, "show servers state "+backend)
		if err != nil {
			return nil, err
		}
		rows := table(strings.TrimPrefix(answer, "1\n"), " ")
		if len(rows) == 0 {
			return nil, drain.Refusal(fmt.Sprintf("it shows no server of the backend %s, but %.60q; correct the setting backend", backend, answer))
		}
		for _, row := range rows {
			if drain.Plain(row["srv_name"]) {
				all = append(all, serverOf(backend, row))
			}
		}
	}
	return all, nil
}

func serverOf(backend string, row map[string]string) server {
	const forcedMaint, forcedDrain, configuredMaint = 0x01, 0x08, 0x04 // the last stays set when an order has lifted it
	const enabled, configured = 0x04, 0x02
	number := func(column string) int {
		n, _ := strconv.Atoi(row[column])
		return n
	}
	admin, running := number("srv_admin_state"), number("srv_op_state") != 0
	return server{
		backend: backend, name: row["srv_name"], address: row["srv_addr"], port: row["srv_port"],
		running: running, drained: admin&forcedDrain != 0, maintained: admin&forcedMaint != 0, usable: running && admin&^configuredMaint == 0,
		checked: number("srv_check_state")&enabled != 0, agent: number("srv_agent_state")&configured != 0,
		followsNames: row["srv_fqdn"] != "-" || row["srvrecord"] != "-",
	}
}

// sessions counts those that are open at some servers.
func (a api) sessions(ctx context.Context, servers []server) (n int, err error) {
	for _, s := range servers {
		answer, err := a.ask(ctx, "show stat "+s.backend+" 4 -1")
		if err != nil {
			return 0, err
		}
		for _, row := range table(answer, ",") {
			if open, _ := strconv.Atoi(row["scur"]); row["svname"] == s.name {
				n += open
			}
		}
	}
	return n, nil
}

// table reads lines below a heading "# name name": versions add columns.
func table(text, separator string) (rows []map[string]string) {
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
