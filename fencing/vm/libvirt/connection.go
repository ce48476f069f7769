//go:build vmclients

package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"

	"github.com/quorate/quorate/fencing"
)

// These are the limits for the size of a libvirt message, which includes its length field.
const (
	lengthSize     = 4
	minMessageSize = 28
	maxMessageSize = 4 << 20
)

// connect logs in to the hypervisor, unless it is connected already.
func (d *Device) connect(ctx context.Context, h *hypervisor) error {
	if h.client != nil {
		return nil
	}
	conn, err := d.dialHost(ctx, h.LibvirtHost)
	if err != nil {
		return err
	}
	h.conn = conn
	err = h.call(ctx, func() error {
		stream, err := d.openStream(conn, h.LibvirtHost)
		if err != nil {
			return err
		}
		h.client = golibvirt.NewWithDialer(dialers.NewAlreadyConnected(&checkedStream{Conn: stream}))
		return h.client.ConnectToURI(golibvirt.QEMUSystem)
	})
	if err == nil && h.client == nil {
		return context.Cause(ctx) // The context ended just after the login.
	}
	if err != nil {
		h.disconnect()
	}
	if hasCode(err, golibvirt.ErrAuthFailed, golibvirt.ErrAuthCancelled, golibvirt.ErrAuthUnavailable) {
		return newPermanentError("libvirt rejected the login. If libvirt uses polkit, allow the action "+
			"org.libvirt.unix.manage for the fencing account. If libvirt requires SASL, switch to another login "+
			"method. Quorate does not support SASL.\n%w", err)
	}
	return err
}

// query connects to the hypervisor and runs calls that change nothing. If an existing connection
// turns out to be broken, as it is after a restart of libvirt, query repeats the calls on a new one.
func (d *Device) query(ctx context.Context, h *hypervisor, calls func() error) error {
	if h.client != nil {
		if err := h.call(ctx, calls); h.client != nil || ctx.Err() != nil {
			return err
		}
	}
	if err := d.connect(ctx, h); err != nil {
		return err
	}
	return h.call(ctx, calls)
}

// call runs calls of the client library, which takes no context. It interrupts them by closing the
// connection when ctx ends. It disconnects after any error that is not a response of libvirt.
func (h *hypervisor) call(ctx context.Context, calls func() error) error {
	conn := h.conn
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // The calls report the failure.
	err := calls()
	wasInterrupted := !stop()
	isBroken := err != nil && !isResponse(err)
	if wasInterrupted || isBroken {
		h.disconnect()
	}
	switch {
	case wasInterrupted && isBroken:
		return fmt.Errorf("stopped waiting for libvirt: %w", context.Cause(ctx))
	case hasCode(err, golibvirt.ErrOperationDenied):
		return newPermanentError("the libvirt connection is read-only, so it cannot power the VM off or on. "+
			"Use libvirt's read-write socket.\n%w", err)
	case hasCode(err, golibvirt.ErrAccessDenied) && !isPermanent(err): // A command explains its own denial.
		return newPermanentError("the account lacks a privilege to read the state of the VM. Allow these polkit "+
			"actions (prefix org.libvirt.api): connect.getattr, connect.read, connect.search-domains, "+
			"domain.getattr, domain.read.\n%w", err)
	}
	return err
}

// explainDenial turns polkit's denial of a command into a permanent error that names the VM and the
// action. It returns other errors unchanged.
func explainDenial(err error, action string, domain golibvirt.Domain) error {
	if !hasCode(err, golibvirt.ErrAccessDenied) {
		return err
	}
	return newPermanentError("the account lacks a privilege. polkit denies org.libvirt.api.domain.%s for the VM %s. "+
		"Allow this action for the VM in the polkit rules of this hypervisor.\n%w",
		action, domain.Name, err)
}

// disconnect drops the connection without a logout.
func (h *hypervisor) disconnect() {
	if h.conn != nil {
		_ = h.conn.Close() // The connection may be broken already.
	}
	h.conn, h.client = nil, nil
}

// isResponse reports whether err is an error that libvirt has sent.
func isResponse(err error) bool {
	_, ok := errors.AsType[golibvirt.Error](err)
	return ok
}

// hasCode reports whether err is a libvirt error with one of the codes.
func hasCode(err error, codes ...golibvirt.ErrorNumber) bool {
	response, ok := errors.AsType[golibvirt.Error](err)
	return ok && slices.Contains(codes, golibvirt.ErrorNumber(response.Code))
}

func isPermanent(err error) bool { return errors.Is(err, fencing.ErrPermanent) }

// checkedStream ends a stream at the first message whose length is invalid. The client library
// allocates whatever length a message claims, in a goroutine that does not recover from panics.
type checkedStream struct {
	net.Conn
	length    []byte // length is the part of the current length field that was not returned yet.
	remaining int    // remaining is the number of unread bytes after the current length field.
	failed    bool
}

// Read returns io.EOF for every failure, because the client library retries other errors forever.
func (s *checkedStream) Read(p []byte) (int, error) {
	if len(s.length) == 0 && s.remaining == 0 && !s.failed {
		s.length = make([]byte, lengthSize)
		_, err := io.ReadFull(s.Conn, s.length)
		size := binary.BigEndian.Uint32(s.length)
		s.failed = err != nil || size < minMessageSize || size > maxMessageSize
		s.remaining = int(size) - lengthSize
	}
	if s.failed {
		return 0, io.EOF
	}
	if len(s.length) > 0 {
		n := copy(p, s.length)
		s.length = s.length[n:]
		return n, nil
	}
	n, err := s.Conn.Read(p[:min(len(p), s.remaining)])
	s.remaining -= n
	s.failed = err != nil
	return n, nil
}
