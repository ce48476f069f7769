package pdu

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// A query is retried up to readRetries times within one call. A Set request is sent only once, and
// waits three times as long as a query, but at least minSetTimeout. Later readings show little
// unless the PDU is known to have accepted the Set, and a second Set would keep a slow PDU from
// responding.
const (
	readRetries   = 4
	minSetTimeout = 3 * time.Second
)

// session wraps a GoSNMP client and adds cancellation, which gosnmp lacks: a request ends when its
// context does. A session is not safe for concurrent use.
type session struct {
	snmp *gosnmp.GoSNMP
	conn *cancelableConn
}

// dialSession opens a UDP socket to the PDU and configures the SNMP client with the device's
// credentials. Version 3 always uses authentication and privacy.
func (d *Device) dialSession(ctx context.Context) (*session, error) {
	c := d.config
	snmp := &gosnmp.GoSNMP{
		Target: d.host, Port: d.port, Transport: "udp", Version: snmpVersions[c.Version], Community: c.Community,
		Timeout: c.Timeout, Retries: readRetries, MaxOids: gosnmp.MaxOids, Context: ctx,
		Control: func(network, address string, raw syscall.RawConn) error {
			return fencing.DialControl(ctx, network, address, raw)
		},
	}
	if snmp.Version == gosnmp.Version3 {
		snmp.SecurityModel = gosnmp.UserSecurityModel
		snmp.MsgFlags = gosnmp.AuthPriv
		snmp.ContextName = c.Context
		snmp.SecurityParameters = &gosnmp.UsmSecurityParameters{
			UserName:               c.Username,
			AuthenticationProtocol: authProtocols[c.AuthProtocol], AuthenticationPassphrase: c.AuthPassword,
			PrivacyProtocol: privProtocols[c.PrivProtocol], PrivacyPassphrase: c.PrivPassword,
		}
	}
	if err := snmp.Connect(); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, fmt.Errorf("cannot reach the PDU at %s: %w", c.Address, err)
	}
	if d.testConn != nil {
		_ = snmp.Conn.Close() // Nothing has been sent through the real socket.
		snmp.Conn = d.testConn()
	}
	s := &session{snmp: snmp, conn: &cancelableConn{Conn: snmp.Conn}}
	snmp.Conn = s.conn
	return s, nil
}

func (s *session) close() error { return s.conn.Conn.Close() }

// engineID returns the hexadecimal ID of the SNMP engine that authenticates the responses. It is
// empty for versions 1 and 2c.
func (s *session) engineID() string {
	if usm, ok := s.snmp.SecurityParameters.(*gosnmp.UsmSecurityParameters); ok {
		return fmt.Sprintf("%x", usm.AuthoritativeEngineID)
	}
	return ""
}

// get reads the given objects with one SNMP Get request, which is retried if there is no response.
func (s *session) get(ctx context.Context, oids []string) (response, error) {
	s.snmp.Retries = readRetries
	return s.requestObjects(ctx, oids, func() (*gosnmp.SnmpPacket, error) { return s.snmp.Get(oids) })
}

// set writes the same integer to the given objects with one SNMP Set request. The request has a
// longer timeout and is not retried.
func (s *session) set(ctx context.Context, oids []string, value int) (response, error) {
	timeout := s.snmp.Timeout
	defer func() { s.snmp.Timeout = timeout }()
	s.snmp.Timeout = max(3*timeout, minSetTimeout)
	s.snmp.Retries = 0
	binds := make([]gosnmp.SnmpPDU, len(oids))
	for i, oid := range oids {
		binds[i] = gosnmp.SnmpPDU{Name: oid, Type: gosnmp.Integer, Value: value}
	}
	return s.requestObjects(ctx, oids, func() (*gosnmp.SnmpPacket, error) { return s.snmp.Set(binds) })
}

// response holds the error status and the values of an SNMP response.
type response struct {
	status gosnmp.SNMPError
	// errorIndex is the zero-based position of the variable that status refers to, or -1 for none.
	errorIndex int
	values     []gosnmp.SnmpPDU
}

// requestObjects sends a request and verifies that a successful response contains exactly the
// requested OIDs, in order. Otherwise the state of one outlet could be mistaken for that of
// another.
func (s *session) requestObjects(
	ctx context.Context, oids []string, request func() (*gosnmp.SnmpPacket, error),
) (response, error) {
	resp, err := s.sendRequest(ctx, request)
	if err != nil || resp.status != gosnmp.NoError {
		return resp, err
	}
	if len(resp.values) != len(oids) {
		return response{}, fmt.Errorf("the SNMP response has %d values, but %d were requested",
			len(resp.values), len(oids))
	}
	for i, v := range resp.values {
		if v.Name != oids[i] {
			return response{}, fmt.Errorf("the SNMP response is for OID %s, but %s was requested", v.Name, oids[i])
		}
	}
	return resp, nil
}

// sendRequest calls request under ctx and returns the PDU's response. An error means that there was
// no usable response. It wraps [fencing.ErrPermanent] if the PDU rejects the credentials, and is
// errStaleSession if a new session is needed.
func (s *session) sendRequest(ctx context.Context, request func() (*gosnmp.SnmpPacket, error)) (response, error) {
	s.snmp.Context = ctx
	endCall := s.conn.beginCall(ctx)
	defer endCall()
	packet, err := request()
	reportErr := s.conn.reportError()
	if reportErr != nil && (err != nil || packet.PDUType == gosnmp.Report) {
		if errors.Is(reportErr, errStaleSession) {
			return response{}, errStaleSession
		}
		return response{}, fmt.Errorf("%w: %s", fencing.ErrPermanent, reportErr.Error())
	}
	switch {
	case ctx.Err() != nil:
		return response{}, fmt.Errorf("the SNMP request got no response (%w)", context.Cause(ctx))
	case errors.Is(err, gosnmp.ErrMaxRetriesExceeded), errors.Is(err, context.DeadlineExceeded):
		tries := s.snmp.Retries + 1
		if s.snmp.ExponentialTimeout { // The second attempt waits twice as long.
			tries++
		}
		return response{}, fmt.Errorf("the SNMP request got no response within %v", s.snmp.Timeout*time.Duration(tries))
	case errors.Is(err, syscall.ECONNREFUSED):
		return response{}, errors.New("the SNMP port is closed. Enable SNMP on the PDU, or correct the address")
	case err != nil:
		return response{}, err
	case packet.PDUType != gosnmp.GetResponse || packet.RequestID == 0:
		// ID 0 is rejected here because gosnmp accepts it as the response to any request.
		return response{}, fmt.Errorf("the received SNMP packet (type %v, ID %d) is not a response to the request",
			packet.PDUType, packet.RequestID)
	}
	return response{status: packet.Error, errorIndex: int(packet.ErrorIndex) - 1, values: packet.Variables}, nil
}

// cancelableConn interrupts the reads of gosnmp when the context of the current call ends. It also
// keeps the last packet received, because gosnmp discards the unauthenticated reports with which a
// PDU rejects a user.
type cancelableConn struct {
	net.Conn
	mu          sync.Mutex
	currentCall *int // currentCall is a unique token for the running call, or nil between calls.
	canceled    bool
	lastPacket  []byte
}

// beginCall starts a call whose I/O is interrupted when ctx ends, and forgets the last packet. The
// caller must invoke the returned function when the call is over. The token keeps a late
// cancellation from interrupting the next call.
func (c *cancelableConn) beginCall(ctx context.Context) func() {
	call := new(int)
	c.mu.Lock()
	c.currentCall = call
	c.canceled = false
	c.lastPacket = nil
	c.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.currentCall == call {
			c.canceled = true
			_ = c.Conn.SetDeadline(time.Unix(1, 0)) // This fails only if the connection is closed.
		}
	})
	return func() {
		stop()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.currentCall = nil
	}
}

// SetDeadline sets the deadline, but keeps it in the past once the call is canceled, so that gosnmp
// cannot extend it.
func (c *cancelableConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.canceled {
		t = time.Unix(1, 0)
	}
	return c.Conn.SetDeadline(t)
}

// Read reads a packet and keeps a copy for reportError.
func (c *cancelableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastPacket = append(c.lastPacket[:0], p[:n]...)
	return n, err
}

// usmStatsPrefix is the OID 1.3.6.1.6.3.15.1.1 in BER encoding. In a report, it is followed by one
// byte that identifies the error counter, and by 0 (RFC 3414, section 5).
var usmStatsPrefix = []byte{0x06, 0x0a, 0x2b, 0x06, 0x01, 0x06, 0x03, 0x0f, 0x01, 0x01}

// errStaleSession means that the PDU has restarted with another engine ID or has lost its engine
// time. A new session discovers the current values.
var errStaleSession = errors.New("the SNMP session is no longer valid, probably because the PDU has restarted. " +
	"Try again")

// reportError returns the error that an SNMPv3 report in the last packet describes, or nil if there
// is no such report. The error is errStaleSession if the PDU no longer accepts the engine ID or
// time, and otherwise explains why the user was rejected. Reports are not authenticated, so they
// are only ever used to make a call fail.
func (c *cancelableConn) reportError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := bytes.Index(c.lastPacket, usmStatsPrefix)
	if i < 0 || i+len(usmStatsPrefix) >= len(c.lastPacket) {
		return nil
	}
	switch c.lastPacket[i+len(usmStatsPrefix)] {
	case 1:
		return errors.New("the PDU does not allow encrypted logins for this SNMP user. " +
			"On the PDU, set the user's SNMPv3 security level to authPriv")
	case 2, 4: // These are notInTimeWindows and unknownEngineIDs, from which gosnmp failed to recover.
		return errStaleSession
	case 3:
		return errors.New("the PDU does not know the configured SNMP user. Check the setting `user`")
	case 5:
		return errors.New("the PDU rejects the login. Check the settings `auth_password` and `auth_protocol`")
	case 6:
		return errors.New("the PDU cannot decrypt the request. Check the settings `priv_password` and `priv_protocol`")
	default:
		return nil
	}
}
