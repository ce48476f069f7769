//go:build vmclients

package vsphere

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"sync/atomic"

	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

// maxResponseBytes limits one response. The largest is a page of VMs with their virtual hardware.
const maxResponseBytes = 16 << 20

type reference = types.ManagedObjectReference

// localHost is the fixed reference under which an ESXi host reports itself.
var localHost = reference{Type: "HostSystem", Value: "ha-host"}

// session is the connection to one server, and the login on it.
type session struct {
	config    *vm.VSphereConfig
	transport *http.Transport
	client    *soap.Client
	// serverAddress is the remote address of the latest connection.
	serverAddress atomic.Pointer[net.TCPAddr]

	content types.ServiceContent
	// key identifies the login. It is empty while the session cannot be used.
	key string
	// needsLogout is true from the moment that a login is sent. The server may have created a
	// session even if its response was lost.
	needsLogout bool
}

func newSession(config *vm.VSphereConfig) *session {
	s := &session{
		config:    config,
		transport: fencing.NewTransport(config.TLS, config.CallTimeout, config.CallTimeout),
		client:    soap.NewClient(config.URL, false),
	}
	dial := s.transport.DialContext
	s.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			remote, _ := conn.RemoteAddr().(*net.TCPAddr)
			s.serverAddress.Store(remote)
		}
		return conn, err
	}
	s.client.Namespace = "urn:" + vim25.Namespace
	s.client.Version = vim25.Version
	s.client.UserAgent = "quorate"
	// The transport of govmomi would use the proxy of the environment, and ignores the context.
	s.client.Transport = limitedTransport{s.transport}
	// A redirect could send the password to another server.
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s
}

// limitedTransport makes reading a response fail after maxResponseBytes.
type limitedTransport struct{ base http.RoundTripper }

func (t limitedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.base.RoundTrip(request)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

// isESXi reports whether the server is an ESXi host, as opposed to vCenter.
func (s *session) isESXi() bool { return s.content.About.ApiType != "VirtualCenter" }

// runQuery logs in if necessary and calls query, which must change nothing on the platform. If the
// session has expired, runQuery logs in again and repeats the query once.
func (s *session) runQuery(ctx context.Context, query func() error) error {
	try := func() error {
		if err := s.logIn(ctx); err != nil {
			return err
		}
		return query()
	}
	err := try()
	if isFault[*types.NotAuthenticated](err) {
		s.forgetLogin()
		err = try()
	}
	return explainError(err)
}

// logIn does nothing if the session is already usable.
func (s *session) logIn(ctx context.Context) error {
	if s.key != "" {
		return nil
	}
	// An earlier login may have succeeded although its response was lost.
	if err := s.logOut(ctx); err != nil {
		return err
	}
	service, err := requireResponse(methods.RetrieveServiceContent(ctx, s.client, &types.RetrieveServiceContent{
		This: reference{Type: "ServiceInstance", Value: "ServiceInstance"},
	}))
	if err != nil {
		return err
	}
	s.content = service.Returnval
	s.needsLogout = true
	login, err := requireResponse(methods.Login(ctx, s.client, &types.Login{
		This: valueOf(s.content.SessionManager), UserName: s.config.User, Password: s.config.Password,
	}))
	if err != nil {
		return err
	}
	if s.isESXi() {
		if err := s.checkStandalone(ctx); err != nil {
			return err
		}
	}
	s.key = login.Returnval.Key
	return nil
}

// checkStandalone returns a permanent error if vCenter manages the ESXi host. vMotion or vSphere HA
// can then run the VM on another host, while this host still lists the VM as powered off.
func (s *session) checkStandalone(ctx context.Context) error {
	const path = "summary.managementServerIp"
	host, err := s.retrieveObject(ctx, localHost, path)
	if err != nil {
		return err
	}
	if manager := property[string](host, path); manager != "" {
		return fmt.Errorf("%w: `url` points to an ESXi host that vCenter manages. Quorate does not fence through "+
			"such a host, because vCenter could move the VM to another host. Set `url` to the vCenter at "+
			"%s", fencing.ErrPermanent, manager)
	}
	return nil
}

// logOut ends the login, if there may be one. It returns an error only if the server did not
// respond. A fault means that the server does not know the session.
func (s *session) logOut(ctx context.Context) error {
	if !s.needsLogout {
		return nil
	}
	_, err := methods.Logout(ctx, s.client, &types.Logout{This: valueOf(s.content.SessionManager)})
	if err != nil && !soap.IsSoapFault(err) {
		return err
	}
	s.forgetLogin()
	return nil
}

func (s *session) forgetLogin() {
	s.key = ""
	s.needsLogout = false
	s.client.Jar, _ = cookiejar.New(nil) // New never fails.
}

// valueOf returns the value of an optional field, or the zero value if the field is unset.
func valueOf[T any](pointer *T) (value T) {
	if pointer != nil {
		value = *pointer
	}
	return value
}
