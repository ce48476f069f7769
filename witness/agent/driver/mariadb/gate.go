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

// gate keeps clients away from a server that is not the primary. read_only is not enough: it does not
// apply to privileged accounts, nor to stored programs and views that such an account has defined.
//
// The gate consists of an nftables table and the mode of the Unix socket. Both outlive the agent.
// Only Promote opens the gate.
type gate struct {
	// mu keeps a check that has seen a read-only server from closing the gate after Promote.
	mu sync.Mutex
	// promoted is the server instance that Promote has opened, until Demote, Follow or Stop is called.
	promoted string
	// listener is where the server listened when it was last seen.
	listener *listener
	// failure says why the gate could not be closed the last time.
	failure atomic.Pointer[string]
}

// listener is where a server accepts TCP connections.
type listener struct {
	addresses []netip.Addr // It is empty if the server listens on all addresses.
	ports     []uint16
}

// parseListener accepts the server's variables or its options.
func parseListener(settings row) listener {
	var l listener
	for _, text := range []string{cmp.Or(settings["port"], strconv.Itoa(defaultPort)), settings["extra_port"]} {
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

// closeStopped closes the port on which the server will listen when it starts.
func (s *server) closeStopped(ctx context.Context) {
	file, err := s.options(ctx, optionsMaxAge)
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.promoted = ""
	if s.gate.listener != nil {
		err = s.firewall().close(*s.gate.listener, nil)
	} else if err == nil {
		err = s.firewall().close(parseListener(file), nil)
	}
	s.gate.record(err)
}

// closeRunning closes the gate of a primary that is being demoted.
func (s *server) closeRunning(ctx context.Context, st state) {
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.promoted = ""
	_, err := s.closeLocked(ctx, st)
	s.gate.record(err)
}

// closeUnlessPrimary closes the gate of a read-only server, for example after a firewall reload.
func (s *server) closeUnlessPrimary(ctx context.Context) {
	ctx, cancel := share(ctx, peerTimeout)
	defer cancel()
	st, err := s.lookLocal(ctx) // It can block, so it is called without the lock.
	if err != nil {
		return
	}
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.listener = new(parseListener(st.vars))
	promoted := s.gate.promoted == st.instance
	if promoted && st.primary() {
		// An administrator may have set read_only for a moment, or restored saved firewall rules.
		_ = s.openGate(st) // The next call tries again.
	}
	if st.primary() || promoted && s.cluster().Maintenance {
		return
	}
	if now, err := show(ctx, s.db, "SHOW GLOBAL VARIABLES LIKE 'read_only'"); err != nil || now["read_only"] == "OFF" {
		return
	}
	changed, err := s.closeLocked(ctx, st)
	s.gate.record(err)
	// Events are clients that no firewall stops. The next call tries again after an error.
	_ = s.stopEvents(ctx, st)
	if changed {
		s.killRejectedSessions(ctx)
	}
}

func (s *server) closeLocked(ctx context.Context, st state) (changed bool, err error) {
	l := parseListener(st.vars)
	s.gate.listener = &l
	if !s.admits(netip.AddrFrom4([4]byte{127, 0, 0, 1})) {
		err = setSocketMode(s.Socket, 0o770)
	}
	if s.firewall().isClosed(l) {
		return false, err
	}
	// Replicas that are connected stay connected, so that they receive the last transactions. If the
	// query fails, closing the port is more important than they are.
	dumps, _ := query(ctx, s.db, "SELECT HOST FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'")
	var replicaPorts []uint16
	for _, dump := range dumps {
		if _, port := splitSessionHost(dump["HOST"]); port != 0 {
			replicaPorts = append(replicaPorts, port)
		}
	}
	closeErr := s.firewall().close(l, replicaPorts)
	return closeErr == nil, errors.Join(err, closeErr)
}

// killRejectedSessions ends the sessions that the firewall has cut off, because they may hold locks.
func (s *server) killRejectedSessions(ctx context.Context) {
	sessions, _ := query(ctx, s.db, "SELECT ID, HOST FROM information_schema.PROCESSLIST WHERE "+clientSessions)
	for _, session := range sessions {
		address, port := splitSessionHost(session["HOST"])
		if port > lastAgentPort && !s.admits(address) {
			_ = s.run(ctx, "KILL CONNECTION "+session["ID"]) // The session may have ended.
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

func (s *server) admits(address netip.Addr) bool {
	return slices.ContainsFunc(s.replicaClients, func(network netip.Prefix) bool { return network.Contains(address) })
}

// openForWrites switches read_only off, and then admits clients.
func (s *server) openForWrites(ctx context.Context, st state) error {
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.wasReadOnly.Store(false)
	if err := s.run(ctx, "SET GLOBAL read_only = OFF"); err != nil {
		return err
	}
	s.gate.promoted = st.instance
	return s.openGate(st)
}

// forgetPromotion keeps the gate closed even if an administrator switches read_only off.
func (s *server) forgetPromotion() {
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.promoted = ""
}

func (s *server) openGate(st state) error {
	if err := s.firewall().open(parseListener(st.vars)); err != nil {
		return fmt.Errorf("clients cannot connect because the agent could not remove its nftables table: %w", err)
	}
	// An agent that may not change the mode has not restricted it either.
	if err := setSocketMode(s.Socket, 0o777); !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (g *gate) record(err error) {
	if err == nil {
		g.failure.Store(nil)
		return
	}
	g.failure.Store(new(err.Error()))
}

// gateFailure says why the gate cannot be closed on this machine, or returns "".
func (s *server) gateFailure() string {
	if failure := s.gate.failure.Load(); failure != nil {
		return *failure
	}
	if _, err := new(nftables.Conn).ListTablesOfFamily(nftables.TableFamilyINet); err != nil {
		return err.Error()
	}
	if pid, _ := s.pid(); pid != 0 { // Status reports the error.
		own, _ := os.Readlink("/proc/self/ns/net")
		if theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && theirs != own {
			return "the server runs in another network namespace"
		}
	}
	return ""
}

// setSocketMode follows no symbolic link, because the directory belongs to the server's user.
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
		return fmt.Errorf("cannot change the permissions of %s. It must be a socket, not a symbolic link or another kind of file. Cause: %w", path, fs.ErrPermission)
	}
	return os.Chmod(fmt.Sprint("/proc/self/fd/", f.Fd()), mode)
}

func maskOf(network netip.Prefix) []byte {
	return net.CIDRMask(network.Bits(), network.Addr().BitLen())
}
