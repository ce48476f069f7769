package ipmi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/bougou/go-ipmi/pkg/client"
	"github.com/bougou/go-ipmi/pkg/command/app"
	"github.com/bougou/go-ipmi/pkg/rmcpplus"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing"
)

// errSuiteIgnored means that the BMC did not respond to a login with one cipher suite. The BMC
// either lacks that suite or is unreachable.
var errSuiteIgnored = errors.New("the BMC did not respond to a login with this cipher suite")

// maxLoginAttempts limits the logins that one call tries with each cipher suite.
const maxLoginAttempts = 3

// session is an open RMCP+ session.
type session struct {
	client       *client.Client
	conn         *verifyingConn
	suite        int
	guid         [16]byte // guid identifies the managed system. RAKP message 2 authenticates it.
	hasReadState bool     // hasReadState is true once a power state was read in this session.
}

// fixedConnDialer makes the IPMI library use an existing connection, regardless of the address that
// it dials. It implements golang.org/x/net/proxy.Dialer.
type fixedConnDialer struct{ conn net.Conn }

func (d fixedConnDialer) Dial(string, string) (net.Conn, error) { return d.conn, nil }

// connect logs in unless a session is already open. It tries the configured cipher suites in order,
// but moves on to the next one only if the BMC rejected or ignored the suite.
func (d *Device) connect(ctx context.Context) error {
	if d.session != nil {
		return nil
	}
	var lastErr error
	var rejections []error
	for i, suiteID := range d.config.CipherSuites {
		isLastSuite := i == len(d.config.CipherSuites)-1
		s, err := d.loginWithRetries(ctx, suiteID, isLastSuite)
		if err == nil {
			d.session = s
			return nil
		}
		if errors.Is(err, errSuiteIgnored) {
			continue // The last suite never fails with this error, so lastErr does not stay nil.
		}
		lastErr = err
		if !isSuiteRejected(err) {
			break
		}
		rejections = append(rejections,
			fmt.Errorf("in an earlier attempt, cipher suite %d was rejected: %w", suiteID, err))
	}
	err := errors.Join(lastErr, errors.Join(rejections...))
	if isSuiteRejected(lastErr) {
		err = fmt.Errorf("%w: the BMC supports none of the configured cipher suites %v. Enable cipher suite 17 or 3 "+
			"on the BMC",
			fencing.ErrPermanent, d.config.CipherSuites)
	}
	return fmt.Errorf("cannot log in to the BMC at %s: %w", d.address, d.classifyError(err))
}

// loginWithRetries logs in with one cipher suite, in up to maxLoginAttempts attempts.
func (d *Device) loginWithRetries(ctx context.Context, suiteID int, isLastSuite bool) (*session, error) {
	sess, err := d.login(ctx, suiteID, isLastSuite)
	for attempts := 1; attempts < maxLoginAttempts; attempts++ {
		if err == nil || ctx.Err() != nil || !shouldRetryLogin(err, attempts) {
			break
		}
		sess, err = d.login(ctx, suiteID, isLastSuite)
	}
	return sess, err
}

// shouldRetryLogin reports whether a login that failed with err after the given number of attempts
// should be repeated with the same cipher suite.
func shouldRetryLogin(err error, attempts int) bool {
	if errors.Is(err, errSuiteIgnored) {
		return false
	}
	if !isDefiniteFailure(err) {
		return true
	}
	// If a BMC mixes up two requests, its response looks like a wrong password. An authentication
	// failure in the first attempt is therefore retried too.
	return attempts == 1 && errors.Is(err, client.ErrRAKPAuthentication)
}

// login opens a session with one cipher suite by performing the handshake of IPMI 2.0, section
// 13.15: an Open Session request, the key exchange (RAKP messages 1 to 4), and a request for the
// privilege level. It does not use the library's Connect, because each step needs its own rule for
// resending.
//
// Some BMCs, and ipmi_sim, do not respond to a cipher suite that they lack. Unless isLastSuite is
// set, login therefore waits only briefly for the first response and then returns errSuiteIgnored.
func (d *Device) login(ctx context.Context, suiteID int, isLastSuite bool) (sess *session, err error) {
	conn, err := dialUDP(ctx, d.address)
	if err != nil {
		return nil, err
	}
	// All traffic passes through a verifyingConn, which drops forged, replayed and late responses. It
	// numbers the login requests with a tag to match their responses.
	verifier := &verifyingConn{
		Conn:     conn,
		user:     d.config.Username,
		password: d.config.Password,
		suite:    allowedSuites[suiteID],
		tag:      d.lastTag,
	}
	sess = &session{suite: suiteID, conn: verifier}
	defer func() {
		d.lastTag = verifier.latestTag() // The next login continues with the following tag.
		if err != nil {
			_ = conn.Close()
		}
	}()
	// The host name and port are placeholders, because fixedConnDialer ignores them.
	if sess.client, err = client.NewClient("guarded", 0, d.config.Username, d.config.Password); err != nil {
		return nil, err
	}
	sess.client.WithCipherSuiteID(types.CipherSuiteID(suiteID)).WithMaxPrivilegeLevel(d.privilege).
		WithTimeout(d.config.CallTimeout).WithRetry(0).WithUDPProxy(fixedConnDialer{sess.conn})

	if isLastSuite {
		_, err = callWithResend(ctx, d, sess.open)
	} else {
		callCtx, cancel := context.WithTimeout(ctx, d.config.ResendInterval)
		defer cancel()
		if _, err = sess.open(callCtx); err != nil && !isDefiniteFailure(err) {
			err = fmt.Errorf("%w (%w)", errSuiteIgnored, err)
		}
	}
	if err != nil {
		return nil, explainNoResponse("the login request", err)
	}
	challenge, err := callWithResend(ctx, d, func(ctx context.Context) (*rmcpplus.RAKPMessage2, error) {
		return sess.client.RAKPMessage1(ctx)
	})
	if err != nil {
		return nil, explainNoResponse("the authentication request", err)
	}
	sess.guid = challenge.ManagedSystemGUID
	// The verifyingConn needs its own copy of the session keys. They depend on the role byte of
	// RAKP message 1, so the message is rebuilt here to obtain that byte.
	request := rmcpplus.RAKPMessage1{RequestedMaximumPrivilegeLevel: d.privilege, NameOnlyLookup: true}
	if err := sess.conn.deriveSessionKeys(request.Role()); err != nil {
		return nil, err
	}
	// RAKP message 3 is sent only once, because a BMC responds to a duplicate with an error. If
	// there is no response, the whole login is repeated.
	callCtx, cancel := context.WithTimeout(ctx, d.config.ResendInterval)
	defer cancel()
	if _, err = sess.client.RAKPMessage3(callCtx); err != nil {
		return nil, explainNoResponse("the authentication request", err)
	}
	if _, err = callWithResend(ctx, d, func(ctx context.Context) (*app.SetSessionPrivilegeLevelResponse, error) {
		return sess.client.SetSessionPrivilegeLevel(ctx, d.privilege)
	}); err != nil {
		return nil, explainNoResponse("the login request that sets the privilege level", err)
	}
	return sess, nil
}

// open sends the Open Session request. It returns a permanent error if the BMC accepts the request
// with other algorithms than those of the cipher suite.
func (s *session) open(ctx context.Context) (*rmcpplus.OpenSessionResponse, error) {
	// The library refuses other algorithms too, but its error cannot be told from a timeout.
	opened, err := s.client.OpenSession(ctx)
	if opened == nil || opened.RmcpStatusCode != types.RmcpStatusCodeNoErrors {
		return nil, err
	}
	negotiated := cipherSuite{
		auth:      types.AuthAlg(opened.AuthAlg),
		integrity: types.IntegrityAlg(opened.IntegrityAlg),
		crypt:     types.CryptAlg(opened.CryptAlg),
	}
	if negotiated != s.conn.suite {
		return nil, fmt.Errorf("%w: the BMC responded with algorithms that do not match cipher suite %d. "+
			"This may be a man-in-the-middle attack", fencing.ErrPermanent, s.suite)
	}
	return opened, err
}

// callWithResend calls send, and calls it once more if no response arrives within ResendInterval.
// Both calls together take at most CallTimeout. The second call is a new request, so a late
// response to the first one is dropped.
func callWithResend[T any](ctx context.Context, d *Device, send func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, d.config.CallTimeout)
	defer cancel()
	firstCtx, stop := context.WithTimeout(ctx, d.config.ResendInterval)
	defer stop()
	result, err := send(firstCtx)
	if err == nil || isDefiniteFailure(err) || ctx.Err() != nil {
		return result, err
	}
	return send(ctx)
}

// isDefiniteFailure reports whether err is a rejection by the BMC, or the result of checking one of
// its responses. Any other error means that no response arrived.
func isDefiniteFailure(err error) bool {
	if _, refused := completionCodeOf(err); refused {
		return true
	}
	if rmcpStatusOf(err) != types.RmcpStatusCodeNoErrors {
		return true
	}
	return errors.Is(err, client.ErrRAKPAuthentication) || errors.Is(err, fencing.ErrPermanent)
}

// explainNoResponse adds the name of a request and advice to err if the BMC did not respond to the
// request. It returns a rejection by the BMC unchanged.
func explainNoResponse(request string, err error) error {
	if isDefiniteFailure(err) || errors.Is(err, errUnencryptedRequest) {
		return err
	}
	return fmt.Errorf("%s got no response. Check that the BMC is reachable and has IPMI over LAN enabled. "+
		"Cause: %w", request, err)
}

// isSuiteRejected reports whether err means that the BMC does not support the requested cipher
// suite.
func isSuiteRejected(err error) bool {
	switch rmcpStatusOf(err) {
	case types.RmcpStatusCodeInvalidAuthAlg, types.RmcpStatusCodeInvalidIntegrityAlg,
		types.RmcpStatusCodeNoMatchingAuthPayload,
		types.RmcpStatusCodeNoMatchingIntegrityPayload, types.RmcpStatusCodeInvalidConfidentAlg,
		types.RmcpStatusCodeNoCipherSuiteMatch:
		return true
	default:
		return false
	}
}

// rmcpStatusOf returns the RMCP+ status code in err, or RmcpStatusCodeNoErrors if there is none.
func rmcpStatusOf(err error) types.RmcpStatusCode {
	var status *types.RmcpStatusError
	if errors.As(err, &status) {
		return status.StatusCode()
	}
	return types.RmcpStatusCodeNoErrors
}

// completionCodeOf returns the completion code with which the BMC rejected a command. The second
// result is false if err is not such a rejection.
func completionCodeOf(err error) (types.CompletionCode, bool) {
	var refused *types.ResponseError
	if errors.As(err, &refused) {
		return refused.CompletionCode(), true
	}
	return 0, false
}

// readableError shortens the text that the IPMI library gives to a rejected request.
type readableError struct{ err error }

func (e readableError) Unwrap() error { return e.err }

func (e readableError) Error() string {
	code, _ := completionCodeOf(e.err)
	hex := fmt.Sprintf("%#02x", uint8(code))
	prefix := fmt.Sprintf("cc: %[1]s, description: ipmiRes CompletionCode (%[1]s) is not normal", hex)
	return strings.Replace(e.err.Error(), prefix, "IPMI error "+hex, 1)
}

// classifyError adds advice for the operator to known IPMI errors, and wraps those that no retry
// can fix in [fencing.ErrPermanent]. It returns other errors unchanged.
func (d *Device) classifyError(err error) error {
	user := d.config.Username
	if errors.Is(err, client.ErrRAKPAuthentication) {
		return fmt.Errorf("%w: the BMC rejected the user name %q or its password. "+
			"Check both, and whether the account is locked. Cause: %w", fencing.ErrPermanent, user, err)
	}
	switch rmcpStatusOf(err) {
	case types.RmcpStatusCodeUnauthorizedName, types.RmcpStatusCodeInvalidNameLength:
		return fmt.Errorf("%w: the BMC has no user %q with access to IPMI over LAN. "+
			"Create the user, or enable it for the LAN channel. Cause: %w", fencing.ErrPermanent, user, err)
	case types.RmcpStatusCodeInvalidRole, types.RmcpStatusCodeUnauthorizedRoleOfPriLevel:
		return fmt.Errorf("%w: BMC user %q is not allowed to use the privilege level %s. "+
			"Raise the user's privilege limit on the BMC's LAN channel. Cause: %w",
			fencing.ErrPermanent, user, d.privilege, err)
	case types.RmcpStatusCodeInvalidIntegrityCheckValue:
		return fmt.Errorf("%w: the BMC rejected the password of user %q. Correct the setting `password`. Cause: %w",
			fencing.ErrPermanent, user, err)
	case types.RmcpStatusCodeNoResToCreateSess, types.RmcpStatusCodeNoResToCreateSessAtRole:
		return fmt.Errorf("the BMC has no free session for another IPMI login. "+
			"Idle sessions normally expire after one minute. Cause: %w", err)
	}
	code, refused := completionCodeOf(err)
	if !refused {
		return err
	}
	switch code {
	// In IPMI 2.0, section 22.18, 0x80 means that the privilege level is not available, and 0x81
	// means that it exceeds the limit.
	case types.CodeInsufficientPrivilege, 0x80, 0x81:
		return fmt.Errorf("%w: BMC user %q lacks the privilege level %s. "+
			"Raise the user's privilege limit on the BMC's LAN channel. Cause: %w",
			fencing.ErrPermanent, user, d.privilege, readableError{err})
	case types.CodeInvalidCommand, types.CodeSubFnDisabled, types.CodeIllegalCommand:
		return fmt.Errorf("%w: the BMC does not support this command. Use another fence device for this host. "+
			"Cause: %w", fencing.ErrPermanent, readableError{err})
	default:
		return err
	}
}

// Close logs out and drops the connection.
func (d *Device) Close(ctx context.Context) error {
	s := d.session
	d.session = nil
	if s == nil {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = s.conn.SetDeadline(time.Now()) })
	defer stop()
	if err := s.client.Close(ctx); err != nil {
		_ = s.conn.Close()
		return fmt.Errorf("cannot log out of the BMC at %s. The session stays open until it times out. Cause: %w",
			d.address, err)
	}
	return nil
}
