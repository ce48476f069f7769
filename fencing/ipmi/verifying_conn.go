package ipmi

import (
	"bytes"
	"context"
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/bougou/go-ipmi/pkg/crypto"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing"
)

var errUnencryptedRequest = errors.New("internal error. Quorate blocked an IPMI request outside an encrypted session")

// cipherSuite holds the algorithms of a cipher suite (IPMI 2.0, table 22-20).
type cipherSuite struct {
	auth      types.AuthAlg
	integrity types.IntegrityAlg
	crypt     types.CryptAlg
}

// allowedSuites maps the ID of each allowed cipher suite to its algorithms. Both suites
// authenticate and encrypt every message.
var allowedSuites = map[int]cipherSuite{
	17: {types.AuthAlg_HMAC_SHA256, types.IntegrityAlg_HMAC_SHA256_128, types.CryptAlg_AES_CBC_128},
	3:  {types.AuthAlg_HMAC_SHA1, types.IntegrityAlg_HMAC_SHA1_96, types.CryptAlg_AES_CBC_128},
}

// These constants describe an RMCP+ datagram (IPMI 2.0, table 13-8). It consists of the RMCP header
// (4 bytes), the authentication type (1), the payload type (1), the session ID (4), the sequence
// number (4), the payload length (2), the payload and, within a session, a trailer.
const (
	offsetAuthType      = 4
	offsetPayloadType   = 5
	offsetSessionID     = 6
	offsetSequence      = 10
	offsetPayloadLength = 14
	offsetPayload       = 16

	authTypeRMCPPlus = 0x06
	// payloadInSession is the payload type IPMI with bit 7 (encrypted) and bit 6 (authenticated)
	// set.
	payloadInSession = 0xc0

	// These are the payload types of the three login requests. RAKP is the key exchange protocol of
	// RMCP+. The type of each response is the type of its request plus one.
	payloadOpenSession = 0x10
	payloadRAKP1       = 0x12
	payloadRAKP3       = 0x14

	aesBlockSize = 16
	// maxDroppedDatagrams is the number of consecutive dropped datagrams after which a call fails,
	// because the port is being flooded.
	maxDroppedDatagrams = 64
)

// verifyingConn is the connection between the IPMI library and the network. It verifies each
// response independently of the library, because a forged or replayed "off" could confirm the
// power-off of a running machine.
//
// A datagram reaches the library only if it is the kind of response that the latest request
// expects. Within a session, it must also have a valid authentication code, a newer sequence number
// and a payload that can be decrypted. All other datagrams are dropped. "Console" is the IPMI term
// for the client.
type verifyingConn struct {
	net.Conn
	user, password string
	suite          cipherSuite

	mu sync.Mutex
	// awaitedType is the payload type of the expected response, or 0 before any request.
	awaitedType byte
	// tag is the message tag of the latest login request, which the response repeats (IPMI 2.0,
	// section 13.17).
	tag              byte
	consoleRand      []byte
	bmcRand          []byte
	consoleSessionID uint32 // consoleSessionID is the session ID that the client chose.
	// k1 and k2 are the session's integrity and encryption keys. They are derived after RAKP
	// message 2.
	k1, k2       []byte
	lastSequence uint32 // lastSequence is the sequence number of the latest accepted response.
	dropped      int
}

// dialUDP returns a connected UDP socket, which receives no datagrams from other addresses.
func dialUDP(ctx context.Context, address string) (net.Conn, error) {
	return fencing.NewDialer(0).DialContext(ctx, "udp", address)
}

// Write sends a request, and records which response to expect and the values from which the session
// keys are derived. It refuses to send anything except login requests and encrypted session
// messages.
//
// Write gives each login request its own tag, whereas the library always uses 0. A late response to
// an earlier request would otherwise look like a wrong password.
func (c *verifyingConn) Write(datagram []byte) (int, error) {
	c.mu.Lock()
	switch kind := payloadType(datagram); kind {
	case payloadOpenSession, payloadRAKP1, payloadRAKP3:
		c.awaitedType = kind + 1
		c.tag++
		datagram = bytes.Clone(datagram)
		datagram[offsetPayload] = c.tag
		if kind == payloadOpenSession {
			c.k1 = nil
			c.k2 = nil
			c.lastSequence = 0
			c.consoleSessionID = binary.LittleEndian.Uint32(datagram[offsetPayload+4:])
		}
		if kind == payloadRAKP1 {
			c.consoleRand = bytes.Clone(datagram[offsetPayload+8 : offsetPayload+24])
		}
	case payloadInSession:
		c.awaitedType = payloadInSession
	default:
		c.mu.Unlock()
		return 0, fmt.Errorf("%w. Report this as a bug (payload type %#x)", errUnencryptedRequest, kind)
	}
	c.mu.Unlock()
	return c.Conn.Write(datagram)
}

// Read returns the next datagram that passes verification. It fails after maxDroppedDatagrams
// invalid datagrams.
func (c *verifyingConn) Read(p []byte) (int, error) {
	for range maxDroppedDatagrams {
		n, err := c.Conn.Read(p)
		if err != nil {
			return 0, err
		}
		if c.acceptDatagram(p[:n]) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%d consecutive IPMI responses matched no request. "+
		"Another system may be sending from the address of the BMC", maxDroppedDatagrams)
}

// acceptDatagram reports whether a datagram may be passed to the library, and counts it as dropped
// otherwise.
func (c *verifyingConn) acceptDatagram(datagram []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.verifyDatagram(datagram) {
		c.dropped++
		return false
	}
	return true
}

// verifyDatagram reports whether a datagram is a valid response to the latest request. For a valid
// response, it records the sequence number or, from RAKP message 2, the BMC's random number. The
// caller must hold c.mu.
func (c *verifyingConn) verifyDatagram(datagram []byte) bool {
	// Drop the datagram if no request has been sent yet, or if it is not the expected type of
	// response.
	if c.awaitedType == 0 || payloadType(datagram) != c.awaitedType {
		return false
	}
	length := int(binary.LittleEndian.Uint16(datagram[offsetPayloadLength:]))
	sessionID := binary.LittleEndian.Uint32(datagram[offsetSessionID:])
	if len(datagram) < offsetPayload+length {
		return false
	}
	payload := datagram[offsetPayload : offsetPayload+length]
	if c.awaitedType == payloadInSession {
		if sessionID != c.consoleSessionID || !c.hasValidAuthCode(datagram, length) {
			return false
		}
		// The sequence number is checked last, because only a valid datagram may advance it.
		return c.canDecrypt(payload) && c.advanceSequence(datagram)
	}
	// A login response has session ID 0, and its payload starts with the tag and a status code.
	if sessionID != 0 || len(payload) < 8 || payload[0] != c.tag {
		return false
	}
	// RAKP message 2 with the status code 0 (success) has the BMC's random number in bytes 8 to 23.
	if c.awaitedType == payloadRAKP1+1 && len(payload) >= 40 && payload[1] == 0 {
		c.bmcRand = bytes.Clone(payload[8:24])
	}
	return true
}

// deriveSessionKeys computes the session keys from the password and the random numbers of both
// sides. role is the role byte that was sent in RAKP message 1. The connection needs the keys to
// verify the BMC's datagrams before the IPMI library parses them.
func (c *verifyingConn) deriveSessionKeys(role byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, k1, k2, err := crypto.DeriveSessionKeys(c.suite.auth, c.consoleRand, c.bmcRand, role, c.user,
		crypto.PadPassword20([]byte(c.password)))
	if err != nil {
		return fmt.Errorf("cannot derive the IPMI session keys: %w", err)
	}
	c.k1, c.k2 = k1, k2
	return nil
}

// hasValidAuthCode reports whether the authentication code of a datagram matches the session's
// integrity key. length is the payload length. The trailer after the payload consists of padding,
// the padding length, the next header and the code (IPMI 2.0, section 13.28.4).
func (c *verifyingConn) hasValidAuthCode(datagram []byte, length int) bool {
	size, _ := crypto.IntegrityAuthCodeLen(c.suite.integrity)
	end := offsetPayload + length + types.IntegrityPadLen(offsetPayload-offsetAuthType, length) + 2
	if c.k1 == nil || len(datagram) != end+size {
		return false
	}
	code, err := crypto.SessionIntegrityAuthCode(c.suite.integrity, bytes.Clone(datagram[offsetAuthType:end]), c.k1, "")
	return err == nil && hmac.Equal(code, datagram[end:])
}

// canDecrypt reports whether the payload, an AES initialization vector followed by the ciphertext,
// decrypts to an IPMI message of at least 8 bytes plus padding.
func (c *verifyingConn) canDecrypt(payload []byte) bool {
	if len(payload) < 2*aesBlockSize || len(payload)%aesBlockSize != 0 || len(c.k2) < aesBlockSize {
		return false
	}
	plain, err := crypto.DecryptAES(bytes.Clone(payload[aesBlockSize:]), c.k2[:aesBlockSize], payload[:aesBlockSize])
	if err != nil || len(plain) == 0 {
		return false
	}
	return len(plain)-int(plain[len(plain)-1])-1 >= 8
}

// advanceSequence reports whether the datagram's sequence number is newer than the last accepted
// one, allowing for wraparound, and records it if so. This prevents a replayed "off" response from
// counting a second time.
func (c *verifyingConn) advanceSequence(datagram []byte) bool {
	sequence := binary.LittleEndian.Uint32(datagram[offsetSequence:])
	if int32(sequence-c.lastSequence) <= 0 {
		return false
	}
	c.lastSequence = sequence
	return true
}

// payloadType returns the payload type of an RMCP+ datagram of class IPMI, and 0 for any other
// datagram.
func payloadType(datagram []byte) byte {
	if len(datagram) < offsetPayload {
		return 0
	}
	hasRMCPVersion := datagram[0] == 0x06
	hasIPMIClass := datagram[3]&0x1f == 0x07
	if !hasRMCPVersion || !hasIPMIClass || datagram[offsetAuthType] != authTypeRMCPPlus {
		return 0
	}
	return datagram[offsetPayloadType]
}

// droppedCount returns the number of datagrams that failed verification.
func (c *verifyingConn) droppedCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dropped
}

// latestTag returns the tag of the latest login request.
func (c *verifyingConn) latestTag() byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tag
}
