package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/selffence"
)

const (
	defaultFailsafePort = 7402
	maxDatagram         = 1024
	inboxSize           = 16
)

// FailsafeConfig has the settings of failsafe mode in agent.yaml. In that mode, a primary that
// cannot reach the witnesses stays writable while every standby promises not to take over.
type FailsafeConfig struct {
	Mode string `yaml:"failsafe"`
	Port uint16 `yaml:"failsafe_port"`
}

func (c FailsafeConfig) validate() error {
	if c.Mode != "" && c.Mode != "on" && c.Mode != "off" {
		return fmt.Errorf("failsafe: the value must be `on` or `off`, not %q", c.Mode)
	}
	return nil
}

// failsafeSocket carries the failsafe messages of all leases. It uses UDP, so an unauthenticated
// sender cannot make the agent keep any state. A nil socket means that failsafe mode is off.
type failsafeSocket struct{ conn *net.UDPConn }

// datagram is a failsafe message that has not been authenticated yet.
type datagram struct {
	core.FailsafeMessage
	from netip.AddrPort
}

// listenFailsafe opens the UDP socket for failsafe messages. It returns nil if failsafe mode is off
// or no port can be opened, which does not stop the agent. If the configured port is in use, it
// takes a free one, which the other members learn from the witnesses.
func listenFailsafe(c FailsafeConfig, log *slog.Logger) *failsafeSocket {
	if c.Mode == "off" {
		return nil
	}
	port := int(c.Port)
	if port == 0 {
		port = defaultFailsafePort
	}
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
	if err == nil {
		return &failsafeSocket{conn}
	}
	conn, fallbackErr := net.ListenUDP("udp", &net.UDPAddr{})
	if fallbackErr != nil {
		log.Warn("failsafe mode is unavailable, because the agent cannot open a UDP port. "+
			"A primary on this host will therefore step down whenever it cannot reach the witnesses",
			"err", fallbackErr)
		return nil
	}
	s := &failsafeSocket{conn}
	log.Warn("cannot open the UDP port for failsafe mode. The agent uses a random port instead, which a firewall may "+
		"block. Set `failsafe_port` in agent.yaml to a free port",
		"random_port", s.localPort(), "err", err)
	return s
}

// localPort returns the UDP port of the socket, or 0 if failsafe mode is off.
func (s *failsafeSocket) localPort() uint16 {
	if s == nil {
		return 0
	}
	return s.conn.LocalAddr().(*net.UDPAddr).AddrPort().Port()
}

// serve passes each message to the loop of its lease. The returned function closes the socket.
func (s *failsafeSocket) serve(handlers []*leaseHandler) (stop func()) {
	if s == nil {
		return func() {}
	}
	inboxes := map[string]chan datagram{}
	for _, h := range handlers {
		inboxes[h.Name] = h.failsafe.inbox
	}
	go func() {
		buffer := make([]byte, maxDatagram)
		for {
			n, from, err := s.conn.ReadFromUDPAddrPort(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			d := datagram{from: from}
			if err != nil || json.Unmarshal(buffer[:n], &d.FailsafeMessage) != nil {
				continue
			}
			select {
			case inboxes[d.Lease] <- d:
			default: // The lease is unknown or its loop is busy. The primary repeats its request.
			}
		}
	}()
	return func() { _ = s.conn.Close() }
}

// send sends a message as one datagram. It ignores errors, because the primary reports a standby
// that does not reply. The deadline keeps a full socket buffer from blocking the loop of a lease.
func (s *failsafeSocket) send(m core.FailsafeMessage, to netip.AddrPort) {
	raw, err := json.Marshal(m)
	if s == nil || err != nil {
		return
	}
	_ = s.conn.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
	_, _ = s.conn.WriteToUDPAddrPort(raw, to)
}

// failsafeLink connects the core of one lease to the socket and the disk. It is zero for `exec`,
// which never receives a key.
type failsafeLink struct {
	socket *failsafeSocket
	inbox  chan datagram
	path   string
	bootID string
	active bool // active is whether failsafe mode was active when that was last logged.
}

// promiseFile is the file LEASE.promise in the state directory. It contains a secret.
type promiseFile struct {
	core.Promises
	BootID string `json:"boot"` // The boot whose clock the promise uses.
}

// openFailsafe connects the lease to the socket, and restores the promises that an earlier agent
// has saved. Those promises also bind an agent with `failsafe: off`. An unreadable file is an
// error, because this member could otherwise break a promise and take over from a running primary.
func (h *leaseHandler) openFailsafe(socket *failsafeSocket, store *diskStore) error {
	link := failsafeLink{
		socket: socket,
		inbox:  make(chan datagram, inboxSize),
		path:   store.filePath(".promise"),
		bootID: store.state.BootID,
	}
	var file promiseFile
	raw, err := os.ReadFile(link.path)
	if err == nil {
		err = json.Unmarshal(raw, &file)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("the agent cannot start, because its failsafe state file is unreadable. Do not delete the "+
			"file yet, or you risk split-brain. It may hold this member's promise not to take over from a running "+
			"primary. Wait for the sum of two durations: the lease TTL of cluster %s, and the `stops_service_within` "+
			"value in the startup log of the primary's agent. Then delete %s and start the agent again. Cause: %w",
			h.Name, link.path, err)
	}
	h.failsafe = link
	h.core.FailsafePort = socket.localPort()
	h.core.RestorePromises(selffence.Now(), file.Promises, file.BootID != link.bootID)
	return nil
}

// save atomically writes the promises to the promise file. It does nothing for `exec`, which has no
// such file.
func (l *failsafeLink) save(p core.Promises) error {
	if l.path == "" {
		return nil
	}
	raw, err := json.Marshal(promiseFile{Promises: p, BootID: l.bootID})
	if err != nil {
		return err
	}
	return atomicfile.Write(l.path, append(raw, '\n'), 0o600)
}

// savePromises writes the standby's promises to disk if they have changed. It logs and returns an
// error if that fails, because the standby cannot take part in failsafe mode meanwhile.
func (h *leaseHandler) savePromises() error {
	err := h.core.SavePromises(selffence.Now(), h.failsafe.save)
	if err != nil {
		err = fmt.Errorf("the agent cannot write %s: %w", h.failsafe.path, rootCause(err))
	}
	h.warnOnce("promise", "failsafe mode is unavailable, so the primary will step down if it cannot reach the "+
		"witnesses", err)
	return err
}

// rootCause returns the innermost wrapped error. This drops the name of a temporary file, which
// would make every error a new report to the witnesses.
func rootCause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// sendFailsafeRequests sends the primary's failsafe requests to every address of each standby, and
// logs when failsafe mode begins and ends.
func (h *leaseHandler) sendFailsafeRequests(requests []core.FailsafeRequest) {
	for _, r := range requests {
		for _, text := range r.Addresses {
			if address, err := netip.ParseAddr(text); err == nil {
				h.failsafe.socket.send(r.FailsafeMessage, netip.AddrPortFrom(address, r.Port))
			}
		}
	}
	if active := h.core.InFailsafeMode(); active != h.failsafe.active {
		h.failsafe.active = active
		switch {
		case active:
			h.log.Warn("entering failsafe mode: this primary stays writable although the witnesses are unreachable. " +
				"This is safe, because every replica has confirmed that it will not take over")
		case h.core.WritableUntil() == 0:
			h.log.Info("failsafe mode has ended, and this member is giving up the primary role")
		default:
			h.log.Info("failsafe mode has ended. This member stays primary as long as the witnesses renew its lease")
		}
	}
}

// handleDatagram passes a failsafe message to the core, which authenticates it, and sends the reply
// if there is one.
func (h *leaseHandler) handleDatagram(d datagram) {
	if reply := h.core.HandleFailsafeMessage(selffence.Now(), d.FailsafeMessage, h.failsafe.save); reply != nil {
		h.failsafe.socket.send(*reply, d.from)
	}
}
