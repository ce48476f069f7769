package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// peer is the agent's connection to the server of another member. It stays open, so that Follow can
// query a new primary even if clients have used up its maxclients.
type peer struct {
	client *client
	route  route
	// state is the last response: INFO, the ports, the position key and the connection to the
	// source.
	state serverState
}

// Reconcile queries the other members, and looks for the reason if a replica's link is down. It
// changes nothing on any server. Status uses the stored results, and so never waits for another
// host.
func (s *server) Reconcile(ctx context.Context) error {
	s.mu.Lock()
	last := s.last
	paused := time.Now().Before(s.peersPaused)
	s.mu.Unlock()
	if last == nil || paused {
		return nil
	}
	s.refreshLinkCheck(ctx, *last)
	s.refreshPeers(ctx, *last)
	return nil
}

// refreshPeers queries every other member, and records which members accept no connection. It skips
// them during the pause that disconnectPeers starts.
func (s *server) refreshPeers(ctx context.Context, local serverState) {
	for _, e := range s.clusterConfig().Peers {
		s.mu.Lock()
		paused := time.Now().Before(s.peersPaused)
		s.mu.Unlock()
		if !paused {
			_, err := s.queryPeer(ctx, local, e) // The member's own agent reports any other error.
			s.reachability.Record(e.Member, errors.Is(err, errUnreachable))
		}
	}
}

// queryPeer returns the current state of another member's server, and stores it. It tries the
// existing connection first, and then each route. The text of the error starts with the address
// that failed.
func (s *server) queryPeer(ctx context.Context, local serverState, member api.Endpoint) (peer, error) {
	routes := routesTo(local, member)
	s.mu.Lock()
	known := s.peers[member.Member]
	s.mu.Unlock()
	var candidates []peer
	if known != nil && slices.Contains(routes, known.route) {
		candidates = append(candidates, *known)
	}
	for _, r := range routes {
		if known == nil || r != known.route || known.client.conn.Load() == nil {
			candidates = append(candidates, peer{client: newClient(&s.Config, r.dialFunc(local)), route: r})
		}
	}
	failure := errors.New("its address is unknown. Add its address and port to the cluster's configuration")
	for i, candidate := range candidates {
		err := candidate.refreshState(ctx, member)
		if err == nil {
			s.storePeer(member.Member, candidate)
			return candidate, nil
		}
		candidate.client.disconnect()
		if i == 0 || errorText(err) != "" { // A reply of the server explains more than a failed route.
			failure = fmt.Errorf("%s: %w", candidate.route, err)
		}
	}
	return peer{}, failure
}

// refreshState queries the peer and stores the result in p.state. It returns an error if the server
// that responds does not listen on the configured port of the member e.
func (p *peer) refreshState(ctx context.Context, e api.Endpoint) error {
	ctx, cancel := context.WithTimeout(ctx, networkTimeout)
	defer cancel()
	info := command{"INFO", "server", "replication"}
	replies, err := p.client.query(ctx, anyRunID, info, command{"CONFIG", "GET", "port", "tls-port"}, listSource,
		getMark)
	if err != nil {
		return err
	}
	if err := replyError(info, replies[0]); err != nil {
		return err
	}
	p.state = serverState{info: parseInfo(replies[0]), settings: parseSettings(replies[1])}
	p.state.setMark(replies[3])
	if sources := parseClients(replies[2]); len(sources) > 0 {
		p.state.source = sources[0]
	}
	if e.Port != 0 && e.Port != p.route.port && !p.state.listensOn(e.Port) {
		return errors.New("a different server responds at that address. Check that address and port in the cluster's " +
			"configuration")
	}
	return nil
}

// storePeer stores the connection and state of a member, and closes any connection that it
// replaces.
func (s *server) storePeer(member string, p peer) {
	s.mu.Lock()
	old := s.peers[member]
	s.peers[member] = &p
	s.mu.Unlock()
	if old != nil && old.client != p.client {
		old.client.disconnect()
	}
}

// disconnectPeers closes the connections to the other members for a while. On a primary at
// maxclients, that frees a connection for this member's replication link.
func (s *server) disconnectPeers() {
	s.mu.Lock()
	var clients []*client
	for _, p := range s.peers {
		clients = append(clients, p.client)
	}
	s.peersPaused = time.Now().Add(2 * time.Second) // A replica tries to connect once a second.
	s.mu.Unlock()
	for _, c := range clients {
		c.disconnect()
	}
}

// routesTo lists the ways to reach a member, best first. The configured port may be the plain port
// or the TLS port, so the local server's ports serve as a hint. If replication uses TLS, the agent
// prefers TLS too.
func routesTo(local serverState, e api.Endpoint) (routes []route) {
	port := cmp.Or(e.Port, local.plainPort(), local.tlsPort())
	for _, host := range e.Addresses {
		plain := route{host: host, port: port}
		secure := route{host: host, port: port, tls: true}
		usualSecure := route{host: host, port: local.tlsPort(), tls: true}
		hasTLS := local.tlsPort() != 0 || local.replicatesWithTLS()
		switch {
		case port == 0:
		case !hasTLS:
			routes = append(routes, plain)
		case port == local.tlsPort():
			routes = append(routes, secure)
		case !local.replicatesWithTLS():
			routes = append(routes, plain, secure)
		case port == local.plainPort():
			routes = append(routes, usualSecure, plain)
		default:
			routes = append(routes, secure, plain)
		}
	}
	return routes
}

// replicationRoute returns where the local server must connect to replicate from the peer. The port
// differs from that of the agent's own connection if only one of the two uses TLS.
func (p peer) replicationRoute(local serverState) (route, error) {
	to := p.route
	if to.tls == local.replicatesWithTLS() {
		return to, nil
	}
	to.tls = local.replicatesWithTLS()
	if to.tls {
		if to.port = p.state.tlsPort(); to.port == 0 {
			return to, errors.New("this server is configured to replicate over TLS, but the primary has no tls-port. " +
				"Set `tls-port` on the primary, or turn off `tls-replication` on this server")
		}
	} else if to.port = p.state.plainPort(); to.port == 0 {
		return to, errors.New("the primary accepts only TLS connections. Set tls-replication yes on this server")
	}
	return to, nil
}

// isMemberAt reports whether a host and port belong to the server of the member e. A server has a
// plain port and a TLS port, of which only one is configured. Until the member has been queried, it
// is assumed to use the same ports as the local server. The caller holds s.mu.
func (s *server) isMemberAt(local serverState, e api.Endpoint, host string, port uint16) bool {
	if !hasAddress(e, host) {
		return false
	}
	if port != 0 && port == e.Port {
		return true
	}
	if p := s.peers[e.Member]; p != nil {
		return p.state.listensOn(port)
	}
	return local.listensOn(port) && (e.Port == 0 || local.listensOn(e.Port))
}

// linkCheck is the last diagnosis of a replication link that is down.
type linkCheck struct {
	target  string
	at      time.Time
	problem string // problem is empty if the agent could connect in the way that the replica does.
}

// refreshLinkCheck stores the reason why a replica's link is down, at most once per recheckInterval
// for the same source. It clears the diagnosis if the server is connected, or is not meant to
// replicate.
func (s *server) refreshLinkCheck(ctx context.Context, st serverState) {
	var check linkCheck
	connected := st.isLinkUp() || st.isSyncing()
	if !st.isPrimary() && !st.isParked() && !connected {
		s.mu.Lock()
		check = s.linkCheck
		s.mu.Unlock()
		if check.target == st.configuredSource() && time.Since(check.at) < recheckInterval {
			return
		}
		check = linkCheck{target: st.configuredSource(), at: time.Now()}
		if err := s.diagnoseLink(ctx, st); err != nil {
			check.problem = fmt.Sprintf("cannot replicate from %s. Cause: %v", st.configuredSource(), err)
			if isMaxClients(err) {
				s.disconnectPeers()
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.linkCheck = check
}

// diagnoseLink returns the reason why a replica cannot connect to its source, or nil if it finds
// none. It repeats the replica's handshake with the replica's own settings, because INFO does not
// say why a link is down.
func (s *server) diagnoseLink(ctx context.Context, st serverState) error {
	ctx, cancel := context.WithTimeout(ctx, networkTimeout)
	defer cancel()
	to := route{host: st.info["master_host"], port: uint16(st.info.number("master_port")), tls: st.replicatesWithTLS()}
	raw, err := to.dialFunc(st)(ctx)
	if errors.Is(err, errTLS) {
		return fmt.Errorf("%w. Check tls-replication, the primary's tls-port and the certificates", err)
	} else if err != nil {
		return err
	}
	conn := newConnection(raw)
	defer conn.close()

	var handshake []command
	if user, password := st.settings["masteruser"], st.settings["masterauth"]; user != "" && password != "" {
		handshake = append(handshake, command{"AUTH", user, password})
	} else if password != "" {
		handshake = append(handshake, command{"AUTH", password})
	}
	// The offset is not a number, so the primary checks the permission but starts no
	// synchronization.
	handshake = append(handshake, command{"PING"}, command{"REPLCONF"}, command{"PSYNC", "?", "quorate-probe"})
	// The commands are not pipelined, because a primary rejects PSYNC while it has unsent replies.
	for _, c := range handshake {
		replies, err := conn.roundTrip(ctx, &Config{}, c) // A replica never uses renamed commands.
		if errors.Is(err, errClosed) {
			return fmt.Errorf("%w. Check tls-replication and the certificates", err)
		} else if err != nil {
			return err
		}
		if err := explainHandshake(c, replies[0]); err != nil {
			return err
		}
	}
	return nil
}

// explainHandshake returns an error if a reply would make a replica's handshake fail.
func explainHandshake(c command, reply any) error {
	switch {
	case errorText(reply) == "", hasCode(reply, "ERR value is not an integer"):
		return nil
	case c[0] == "PING" && hasCode(reply, "NOPERM"):
		return nil
	case isMaxClients(reply):
		return explainReply(c, reply)
	case hasCode(reply, "DENIED"):
		return errors.New("the primary is in protected mode and replied with DENIED. " +
			"On the primary, set a password (requirepass), or set protected-mode no")
	case isUnknownCommand(reply):
		return fmt.Errorf("the command %s is renamed or disabled on the primary, but replication needs it", c)
	case c[0] == "AUTH", hasCode(reply, "NOAUTH"):
		return fmt.Errorf("the primary rejects the replica's login. Check masteruser and masterauth. "+
			"The primary replied: %s", errorText(reply))
	case hasCode(reply, "NOPERM"):
		return fmt.Errorf("the replication user (masteruser) lacks permissions. Grant it +psync and +replconf in the "+
			"primary's ACL. The primary replied: %s", errorText(reply))
	}
	return fmt.Errorf("the primary rejects %s (%s)", c, errorText(reply))
}
