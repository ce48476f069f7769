//go:build vmclients

package libvirt

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/sshpin"
)

// newPermanentError returns a formatted error that wraps [fencing.ErrPermanent].
func newPermanentError(format string, args ...any) error {
	return fmt.Errorf("%w: %w", fencing.ErrPermanent, fmt.Errorf(format, args...))
}

// dialHost opens the network connection to a hypervisor.
func (d *Device) dialHost(ctx context.Context, host vm.LibvirtHost) (net.Conn, error) {
	if d.config.Transport != vm.LibvirtUnix {
		return d.Dial(ctx, "tcp", host.Address)
	}
	if err := fencing.ResolveAndCheckAddress(ctx, "localhost"); err != nil {
		return nil, newPermanentError("this witness is not allowed to use its local libvirt socket for fencing. To " +
			"allow it, set `fencing: {allow_local: true}` in witnessd.yaml")
	}
	return d.Dial(ctx, "unix", host.Socket)
}

// openStream authenticates both ends of conn, and returns the stream that leads to libvirt. Closing
// conn ends the stream.
func (d *Device) openStream(conn net.Conn, host vm.LibvirtHost) (net.Conn, error) {
	switch d.config.Transport {
	case vm.LibvirtSSH:
		return openSSHStream(conn, d.config, host)
	case vm.LibvirtTLS:
		return openTLSStream(conn, d.config, host)
	}
	return conn, nil
}

// openSSHStream logs in and asks sshd to forward libvirt's socket. It runs no command, so the
// account needs no shell.
func openSSHStream(conn net.Conn, config *vm.LibvirtConfig, host vm.LibvirtHost) (net.Conn, error) {
	clientConfig, err := newSSHConfig(config, host)
	if err != nil {
		return nil, err
	}
	session, channels, requests, err := ssh.NewClientConn(conn, host.Address, clientConfig)
	// The SSH library has no error type for a rejected login.
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") {
		return nil, newPermanentError("the SSH login of the user %s was rejected. "+
			"Check `user`, and `client_key` or `password`", config.User)
	}
	if _, ok := errors.AsType[*ssh.AlgorithmNegotiationError](err); ok {
		return nil, newPermanentError("the witness and the hypervisor's SSH server have no algorithm in common. The "+
			"witness accepts only the key types in `host_keys`. Check that this setting contains a current host key "+
			"of the hypervisor.\n%w", err)
	}
	if err != nil {
		return nil, err
	}
	stream, err := ssh.NewClient(session, channels, requests).Dial("unix", host.Socket)
	// The refusal is not permanent, because sshd sends the same one while libvirt restarts.
	if _, ok := errors.AsType[*ssh.OpenChannelError](err); ok {
		return nil, fmt.Errorf("sshd cannot open %s on the hypervisor. Check that libvirt is running, that the "+
			"user %s may use this socket, and that sshd allows forwarding.\n%w", host.Socket, config.User, err)
	}
	return stream, err
}

// newSSHConfig returns a client configuration that accepts only the pinned keys of the host.
func newSSHConfig(config *vm.LibvirtConfig, host vm.LibvirtHost) (*ssh.ClientConfig, error) {
	client, err := sshpin.NewConfig(config.User, config.ClientKey, host.Keys, newPermanentError)
	if err != nil {
		return nil, err
	}
	if config.Password != "" {
		client.Auth = append(client.Auth, ssh.Password(config.Password))
	}
	return client, nil
}

// openTLSStream completes the TLS handshake, and waits until libvirt has accepted the client
// certificate.
func openTLSStream(conn net.Conn, config *vm.LibvirtConfig, host vm.LibvirtHost) (net.Conn, error) {
	pair, err := tls.X509KeyPair([]byte(config.ClientCert), []byte(config.ClientKey))
	if err != nil {
		return nil, newPermanentError("`client_cert` and `client_key` must be a matching pair in PEM format")
	}
	name, _, _ := net.SplitHostPort(host.Address) // The parser has built the address.
	stream := tls.Client(conn, &tls.Config{
		MinVersion:   tls.VersionTLS12,
		ServerName:   name,
		RootCAs:      config.CA,
		Certificates: []tls.Certificate{pair},
	})
	err = stream.Handshake()
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return nil, newPermanentError("the certificate of the hypervisor is not trusted. "+
			"Check `ca`, and that the certificate is valid for %s.\n%w", name, err)
	}
	if err != nil {
		return nil, err
	}
	// libvirt sends the byte 1 if it accepts the certificate. Otherwise it closes the connection,
	// as it also does when it stops, so that failure is not permanent.
	var verdict [1]byte
	if _, err := io.ReadFull(stream, verdict[:]); err != nil || verdict[0] != 1 {
		return nil, errors.New("libvirt did not accept the client certificate. Check that `client_cert` is signed by " +
			"a CA that libvirt trusts, and that `tls_allowed_dn_list` in libvirtd.conf allows the certificate")
	}
	return stream, nil
}
