package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// clientAccess keeps clients away from a server that is not the primary. read_only is not enough:
// it does not apply to privileged accounts, nor to stored programs and views that such an account
// has defined.
//
// Clients are blocked by an nftables table and by the mode of the Unix socket. Both outlive the
// agent. While the agent manages the server, only a promotion lets clients in again.
type clientAccess struct {
	// mu keeps a check that has seen a read-only server from blocking clients after Promote.
	mu sync.Mutex
	// promotedInstance identifies the server process that Promote has opened to clients. Demote,
	// Follow and Stop clear it.
	promotedInstance string
	// listener is where the server listened when it was last seen.
	listener *listener
	// failure is the error of the last attempt to block clients, or nil if that attempt succeeded.
	failure atomic.Pointer[string]
}

// listener is where a server accepts TCP connections.
type listener struct {
	addresses []netip.Addr // addresses is empty if the server listens on all addresses.
	ports     []uint16
}

// parseListener returns the addresses and ports on which a server listens. settings holds either
// the server's global variables or the options from its option files.
func parseListener(settings row) listener {
	var l listener
	mainPort := cmp.Or(settings["port"], strconv.Itoa(defaultPort))
	for _, text := range []string{mainPort, settings["extra_port"]} {
		if port, err := strconv.ParseUint(text, 10, 16); err == nil && port != 0 {
			l.ports = append(l.ports, uint16(port))
		}
	}
	for text := range strings.SplitSeq(settings["bind_address"], ",") {
		address, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil || address.IsUnspecified() { // A host name could stand for any address.
			return listener{ports: l.ports}
		}
		l.addresses = append(l.addresses, address.Unmap())
	}
	return l
}

// blockClientsWhileStopped blocks the ports on which a stopped server will listen, so that no
// client can write to it when it starts. It uses the last known listener, or else the option files.
func (s *server) blockClientsWhileStopped(ctx context.Context) {
	file, err := s.readOptionFiles(ctx, optionsMaxAge)
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	s.access.promotedInstance = ""
	if s.access.listener != nil {
		err = s.clientFirewall().rejectClients(*s.access.listener, nil)
	} else if err == nil {
		err = s.clientFirewall().rejectClients(parseListener(file), nil)
	}
	s.access.recordResult(err)
}

// blockClientsForDemotion blocks the clients of a primary that is being demoted. A failure is only
// recorded, and is reported later as a warning.
func (s *server) blockClientsForDemotion(ctx context.Context, st serverState) {
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	s.access.promotedInstance = ""
	_, err := s.blockClientsLocked(ctx, st)
	s.access.recordResult(err)
}

// blockClientsUnlessPrimary blocks the clients of a read-only server again, for example after a
// firewall reload. For a primary that the agent has promoted, it removes any leftover block
// instead. In maintenance mode, a promoted server stays open even if it is read-only. st.instance
// identifies the server process, so a server that has restarted no longer counts as promoted.
func (s *server) blockClientsUnlessPrimary(ctx context.Context) {
	ctx, cancel := withPartialTimeout(ctx, peerTimeout)
	defer cancel()
	st, err := s.queryLocalState(ctx) // The query can block, so it runs without the lock.
	if err != nil {
		return
	}
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	s.access.listener = new(parseListener(st.vars))
	promoted := s.access.promotedInstance == st.instance
	if promoted && st.isPrimary() {
		// An administrator may have set read_only for a moment, or restored saved firewall rules.
		_ = s.unblockClients(st) // The next call tries again.
	}
	if st.isPrimary() || promoted && s.clusterConfig().Maintenance {
		return
	}
	// A promotion may have finished before the lock was taken, so read_only is read again.
	current, err := queryNameValues(ctx, s.db, "SHOW GLOBAL VARIABLES LIKE 'read_only'")
	if err != nil || current["read_only"] == "OFF" {
		return
	}
	changed, err := s.blockClientsLocked(ctx, st)
	s.access.recordResult(err)
	// Scheduled events can write too, and no firewall stops them. The next call tries again after
	// an error.
	_ = s.stopEvents(ctx, st)
	if changed {
		s.killRejectedSessions(ctx)
	}
}

// blockClientsLocked restricts the Unix socket, unless localhost is an allowed client, and installs
// the firewall rules if they are missing or outdated. changed reports whether rules were installed.
// The caller holds s.access.mu.
func (s *server) blockClientsLocked(ctx context.Context, st serverState) (changed bool, err error) {
	target := parseListener(st.vars)
	s.access.listener = &target
	if !s.isAllowedOnReplica(netip.AddrFrom4([4]byte{127, 0, 0, 1})) {
		err = setSocketMode(s.Socket, 0o770)
	}
	if s.clientFirewall().hasCurrentRules(target) {
		return false, err
	}
	// Replicas that are connected stay connected, so that they receive the last transactions. An
	// error of the query is ignored, because blocking clients is more important than keeping the
	// replicas.
	dumps, _ := queryRows(ctx, s.db, "SELECT HOST FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'")
	var replicaPorts []uint16
	for _, dump := range dumps {
		if _, port := splitSessionHost(dump["HOST"]); port != 0 {
			replicaPorts = append(replicaPorts, port)
		}
	}
	closeErr := s.clientFirewall().rejectClients(target, replicaPorts)
	return closeErr == nil, errors.Join(err, closeErr)
}

// killRejectedSessions ends the sessions that the firewall has cut off, because they may hold
// locks. It spares the Unix socket, allowed clients, and agents, which connect from low source
// ports.
func (s *server) killRejectedSessions(ctx context.Context) {
	sessions, _ := queryRows(ctx, s.db, "SELECT ID, HOST FROM information_schema.PROCESSLIST WHERE "+clientSessions)
	for _, session := range sessions {
		address, port := splitSessionHost(session["HOST"])
		if port > lastAgentPort && !s.isAllowedOnReplica(address) {
			_ = s.execStatements(ctx, "KILL CONNECTION "+session["ID"]) // The session may have ended.
		}
	}
}

// splitSessionHost parses the HOST column of the process list. The port is 0 for the Unix socket.
func splitSessionHost(host string) (netip.Addr, uint16) {
	colon := strings.LastIndexByte(host, ':')
	if colon < 0 {
		return netip.Addr{}, 0
	}
	address, _ := netip.ParseAddr(host[:colon]) // A host name gives an address that no network contains.
	port, _ := strconv.ParseUint(host[colon+1:], 10, 16)
	return address.Unmap(), uint16(port)
}

// isAllowedOnReplica reports whether the setting replica_clients lets a client with this address
// connect while the server is not the primary.
func (s *server) isAllowedOnReplica(address netip.Addr) bool {
	return slices.ContainsFunc(s.replicaClients, func(network netip.Prefix) bool { return network.Contains(address) })
}

// openForWrites is the step of a promotion that makes the server writable. It switches read_only
// off, and then lets clients connect.
func (s *server) openForWrites(ctx context.Context, st serverState) error {
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	// The server may be writable from here on, so Promote must no longer assume that it is
	// read-only.
	s.wasReadOnly.Store(false)
	if err := s.execStatements(ctx, "SET GLOBAL read_only = OFF"); err != nil {
		return err
	}
	s.access.promotedInstance = st.instance
	return s.unblockClients(st)
}

// forgetPromotion records that the server is no longer promoted, so that clients stay blocked even
// if an administrator switches read_only off.
func (s *server) forgetPromotion() {
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	s.access.promotedInstance = ""
}

// unblockClients removes the firewall rules, and makes the Unix socket accessible to all users.
func (s *server) unblockClients(st serverState) error {
	if err := s.clientFirewall().removeRules(parseListener(st.vars)); err != nil {
		return fmt.Errorf(
			"the agent could not remove the nftables rules that keep clients away from a replica. Clients may be "+
				"unable to connect to this server. Cause: %w", err,
		)
	}
	// An agent that may not change the mode has not restricted it either.
	if err := setSocketMode(s.Socket, 0o777); !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// recordResult stores the outcome of an attempt to block clients, for checkCanBlockClients.
func (g *clientAccess) recordResult(err error) {
	if err == nil {
		g.failure.Store(nil)
		return
	}
	text := err.Error()
	if !errors.As(err, new(notSocketError)) {
		text += blockingAdvice
	}
	g.failure.Store(&text)
}

const blockingAdvice = ". Check that the agent runs as root, on a kernel with nftables"

// checkCanBlockClients returns an error if the agent cannot block clients on this machine: the last
// attempt failed, nftables is unavailable, or the rules would not apply to the server's network.
// The error becomes a warning that privileged users can write to a replica despite read_only.
func (s *server) checkCanBlockClients() error {
	if failure := s.access.failure.Load(); failure != nil {
		return errors.New(*failure)
	}
	if _, err := new(nftables.Conn).ListTablesOfFamily(nftables.TableFamilyINet); err != nil {
		return fmt.Errorf("nftables is unavailable (%w)%s", err, blockingAdvice)
	}
	if pid, _ := s.findPID(); pid != 0 { // Status reports the error.
		own, _ := os.Readlink("/proc/self/ns/net")
		if theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && theirs != own {
			return errors.New("the server and the agent run in different network namespaces. Run the agent in " +
				"MariaDB's namespace")
		}
	}
	return nil
}

// notSocketError is the path of a file whose mode the agent refuses to change. It counts as
// [fs.ErrPermission].
type notSocketError string

func (e notSocketError) Error() string {
	return string(e) + " is not a socket, and may be a symbolic link. " +
		"Set `socket` in agent.yaml to the socket's real path"
}

func (notSocketError) Unwrap() error { return fs.ErrPermission }

// setSocketMode changes the permissions of a Unix socket. It does not follow a symbolic link,
// because the directory belongs to the server's user, who could point the link at any file.
func setSocketMode(path string, mode fs.FileMode) error {
	f, err := os.OpenFile(path, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Mode().Perm() == mode {
		return err
	}
	if info.Mode().Type() != fs.ModeSocket {
		return notSocketError(path)
	}
	return os.Chmod(fmt.Sprint("/proc/self/fd/", f.Fd()), mode)
}

func networkMask(network netip.Prefix) []byte {
	return net.CIDRMask(network.Bits(), network.Addr().BitLen())
}
