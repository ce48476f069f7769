package redfish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"

	"github.com/quorate/quorate/fencing"
)

// response is a complete HTTP response of the BMC, with any status.
type response struct {
	status        int
	body          []byte
	etag          string
	date          string // date is the Date header in RFC 3339 format.
	errorMessage  string // errorMessage is the BMC's main error message, if it refused the request.
	errorText     string // errorText joins all error codes and messages of a refusal, for pattern matching.
	loginRejected bool   // loginRejected is true if the BMC refused the login or session, not the operation.
}

// connect logs in, unless the device is already logged in.
func (d *Device) connect() error {
	if d.client != nil {
		return nil
	}
	return d.connectWith(d.config.Auth)
}

// connectWith logs in with the given method, and stores the client. If the BMC responds but cannot
// provide a session, it falls back to Basic authentication.
func (d *Device) connectWith(auth Auth) error {
	client, err := d.login(auth)
	if err != nil && auth == AuthSession && canFallBackToBasic(err) {
		client, err = d.login(AuthBasic)
	}
	if err != nil {
		return fmt.Errorf("cannot log in to the Redfish service at %s: %w", d.origin, d.markIfPermanent(err))
	}
	d.client = client
	return nil
}

var errNoToken = errors.New("the BMC created a session but returned no token")

// login returns a new gofish client. For session authentication, it also stores the session's URI
// in d.session, so that the session can be deleted later.
func (d *Device) login(auth Auth) (*gofish.APIClient, error) {
	httpClient := d.transport.newClient()
	httpClient.Transport = loginTransport{d.transport}
	// The context given here is a placeholder. d.transport applies the real one to each request.
	client, err := gofish.ConnectContext(context.Background(), gofish.ClientConfig{
		Endpoint:   d.origin.Scheme + "://" + d.origin.Host,
		Username:   d.config.Username,
		Password:   d.config.Password,
		BasicAuth:  auth == AuthBasic,
		HTTPClient: httpClient,
	})
	if err != nil {
		return nil, err
	}
	httpClient.Transport = d.transport
	if auth == AuthSession {
		d.session = ""
		session, err := client.GetSession()
		if err != nil || session.Token == "" {
			return nil, errNoToken
		}
		d.session = session.ID
	}
	return client, nil
}

// canFallBackToBasic reports whether Basic authentication may still work after a session login has
// failed with err. That is the case if the BMC responded and did not reject the credentials.
func canFallBackToBasic(err error) bool {
	status := httpStatusOf(err)
	var transport *url.Error
	return status != http.StatusUnauthorized && status != http.StatusForbidden && !errors.As(err, &transport)
}

// markIfPermanent returns a [fencing.ErrPermanent] error if no retry can fix err: rejected
// credentials, a missing privilege, or an untrusted server. It returns other errors unchanged.
func (d *Device) markIfPermanent(err error) error {
	switch status := httpStatusOf(err); {
	case status == http.StatusUnauthorized:
		return fmt.Errorf("%w: the BMC rejects user %q (HTTP 401). "+
			"Check the user name and password, and whether the account is locked",
			fencing.ErrPermanent, d.config.Username)
	case status == http.StatusForbidden:
		return fmt.Errorf("%w: the BMC denied access to user %q (HTTP 403). "+
			"Give the user the privilege ConfigureComponents (role Operator)", fencing.ErrPermanent, d.config.Username)
	case isTrustError(err):
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, err)
	default:
		return err
	}
}

// get reads the resource at link. An HTTP error status is part of the response, not an error.
func (d *Device) get(link string) (response, error) {
	return d.sendWithRelogin(func() (*http.Response, error) { return d.client.Get(link) })
}

// sendWithRelogin calls send, and repeats it after a new login if the BMC has rejected the session.
// A BMC forgets a session when it restarts, or when another login takes the session's slot. It then
// refuses requests without executing them, so repeating one is safe. The status code of that
// refusal differs between vendors.
//
// A session that has worked before is replaced by a new session. If a new session is rejected as
// well, the last attempt uses Basic authentication, which ends the loop.
func (d *Device) sendWithRelogin(send func() (*http.Response, error)) (response, error) {
	// Only the next operation logs in again, because many rejected logins can lock the account.
	if d.client == nil {
		return response{}, errors.New("the Redfish request was not sent, because the login could not be renewed")
	}
	for {
		resp, err := send()
		r, err := d.readResponse(resp, err)
		if err != nil {
			return r, err
		}
		if !r.loginRejected {
			d.sessionAccepted = true
			return r, nil
		}
		if d.session == "" {
			return r, nil // Basic authentication has no session to renew.
		}
		auth := AuthBasic
		if d.sessionAccepted {
			auth = AuthSession
		}
		sessionMayExist := r.status != http.StatusUnauthorized
		if err := d.renewLogin(auth, sessionMayExist); err != nil {
			return response{}, err
		}
	}
}

// renewLogin discards the current login and logs in again. If deleteSession is true, it first tries
// to delete the old session, because a BMC has only a few session slots.
func (d *Device) renewLogin(auth Auth, deleteSession bool) error {
	if deleteSession {
		if resp, err := d.client.Delete(d.session); err == nil {
			_ = resp.Body.Close()
		}
	}
	d.client = nil
	d.session = ""
	d.sessionAccepted = false
	return d.connectWith(auth)
}

// post sends an action. It sets the If-Match header only if etag is not empty, because some BMCs,
// such as iDRAC10, respond to that header with 412. It avoids gofish's own Post, which sets the
// header whenever the resource had an ETag.
func (d *Device) post(link string, payload any, etag string) (response, error) {
	headers := map[string]string{}
	if etag != "" {
		headers["If-Match"] = etag
	}
	return d.sendWithRelogin(func() (*http.Response, error) { return d.client.PostWithHeaders(link, payload, headers) })
}

// readResponse converts the result of a gofish request to a response. gofish reports success as an
// http.Response and an HTTP error status as an error, and readResponse handles both alike. It
// returns an error only if no complete response arrived.
func (d *Device) readResponse(resp *http.Response, err error) (response, error) {
	var refused *schemas.Error
	if errors.As(err, &refused) && refused.HTTPReturnedStatusCode != 0 {
		reparseError(refused)
		r := response{status: refused.HTTPReturnedStatusCode, errorMessage: refused.Message}
		if len(refused.ExtendedInfos) > 0 {
			info := refused.ExtendedInfos[0]
			arguments := strings.Join(info.MessageArgs, " ")
			r.errorMessage = cmp.Or(info.Message, arguments, info.MessageID, refused.Message)
		}
		texts := []string{refused.Code, refused.Message}
		for _, info := range refused.ExtendedInfos {
			texts = append(texts, info.MessageID, info.Message, strings.Join(info.MessageArgs, " "))
		}
		r.errorText = strings.Join(texts, " ")
		r.loginRejected = isLoginRejection(r.status, r.errorText)
		return r, nil
	}
	// For the status 304, gofish returns both an error and a response that must be closed.
	if err != nil && !errors.Is(err, schemas.ErrNotModified) {
		return response{}, d.markIfPermanent(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{}, fmt.Errorf("the Redfish response is incomplete: %w", err)
	}
	r := response{status: resp.StatusCode, body: data, etag: resp.Header.Get("ETag")}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		r.date = date.Format(time.RFC3339)
	}
	return r, nil
}

// errUnexpectedResponse marks an unusable response from a BMC that is reachable. Many BMCs send
// such responses while the power state changes, so the error is not permanent.
var errUnexpectedResponse = errors.New("unexpected Redfish response")

// unusableLinkError returns the permanent error for a link that the device returned and that
// localPath rejected. The argument target describes what the link should lead to.
func unusableLinkError(target string, err error) error {
	return fmt.Errorf("%w: the device's firmware returned an unusable link to %s: %w",
		fencing.ErrPermanent, target, err)
}

// statusError returns nil if r has a success status, and otherwise an error that names the
// activity, such as "logging out". The error is permanent if the BMC denies access or does not
// implement the request.
func (d *Device) statusError(activity string, r response) error {
	if r.status < 300 {
		return nil
	}
	message := r.errorMessage
	if message == "" {
		message = http.StatusText(r.status)
	}
	err := fmt.Errorf("%w (HTTP %d) when %s: %s", errUnexpectedResponse, r.status, activity, message)
	switch r.status {
	case http.StatusUnauthorized, http.StatusForbidden:
		refusal := &schemas.Error{HTTPReturnedStatusCode: r.status}
		return fmt.Errorf("%s failed: %w", activity, d.markIfPermanent(refusal))
	case http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return fmt.Errorf("%w: the BMC does not implement this request. Details: %w", fencing.ErrPermanent, err)
	default:
		return err
	}
}

// httpStatusOf returns the HTTP status of a gofish error, or 0 if err has none.
func httpStatusOf(err error) int {
	var refused *schemas.Error
	if errors.As(err, &refused) {
		return refused.HTTPReturnedStatusCode
	}
	return 0
}

// Close logs out, drops the connection, and forgets everything that was learned about the system.
// It returns an error if the session could not be deleted.
func (d *Device) Close(ctx context.Context) error {
	defer d.transport.base.CloseIdleConnections()
	client, session := d.client, d.session
	d.client = nil
	d.session = ""
	d.sessionAccepted = false
	d.observedState = observedState{}
	if client == nil || session == "" {
		return nil
	}
	d.transport.callCtx = ctx
	resp, err := client.Delete(session) // The Logout method of gofish would hide the error.
	r, err := d.readResponse(resp, err)
	if err == nil {
		err = d.statusError("logging out", r)
	}
	if err != nil {
		return fmt.Errorf("cannot log out of %s, so the session stays open until it times out: %w", d.origin, err)
	}
	return nil
}
