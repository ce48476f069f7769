package wire

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// What a server asks for in a message R.
const (
	authOK        = 0
	authCleartext = 3
	authSASL      = 10
	authContinue  = 11
	authFinal     = 12
)

var errImpostor = errors.New("the server has not proved that it knows the password: it may be somebody else")

func (c *Conn) login(cfg Config) error {
	if err := c.send("", "\x00\x03\x00\x00user\x00"+cfg.User+"\x00database\x00"+cfg.Database+"\x00application_name\x00quorate\x00client_encoding\x00UTF8\x00\x00"); err != nil {
		return err
	}
	asks, body, err := c.challenge()
	switch {
	case err != nil:
		return err
	case asks == authOK && cfg.Password != "" && !cfg.Verified:
		return errors.New("the server asks for no password, so it may be somebody else: use scram-sha-256 there, or set ca and server_name, or leave the password out")
	case asks == authOK:
	case asks == authSASL && bytes.Contains(body, []byte("SCRAM-SHA-256\x00")):
		err = c.scram(cfg.Password)
	case asks == authCleartext && cfg.Verified:
		err = c.send("p", cfg.Password+"\x00")
	default:
		return fmt.Errorf("the server asks for the password in a way that would give it to whoever answers (method %d): use scram-sha-256 there", asks)
	}
	for kind := byte(0); err == nil && kind != 'Z'; {
		if kind, body, err = c.receive(); kind == 'E' {
			return errorOf(body)
		}
	}
	return err
}

func (c *Conn) challenge() (asks uint32, rest []byte, err error) {
	kind, body, err := c.receive()
	switch {
	case err != nil:
		return 0, nil, err
	case kind == 'E':
		return 0, nil, errorOf(body)
	case kind != 'R' || len(body) < 4:
		return 0, nil, errProtocol
	}
	return binary.BigEndian.Uint32(body), body[4:], nil
}

// exchange sends one message of SASL and returns the answer, which must be of one kind.
func (c *Conn) exchange(message string, want uint32) (string, error) {
	if err := c.send("p", message); err != nil {
		return "", err
	}
	asks, body, err := c.challenge()
	if err == nil && asks != want {
		err = errImpostor
	}
	return string(body), err
}

// scram is RFC 5802 with SHA-256 (RFC 7677), without channel binding. The password must be ASCII, which SASLprep leaves as it is.
func (c *Conn) scram(password string) error {
	nonce, b64 := rand.Text(), base64.StdEncoding
	first := "n=,r=" + nonce
	reply, err := c.exchange("SCRAM-SHA-256\x00"+string(binary.BigEndian.AppendUint32(nil, uint32(len(first)+3)))+"n,,"+first, authContinue)
	if err != nil {
		return err
	}
	parts := strings.Split(reply, ",")
	if len(parts) < 3 || !strings.HasPrefix(parts[0], "r="+nonce) {
		return errImpostor
	}
	salt, err := b64.DecodeString(strings.TrimPrefix(parts[1], "s="))
	rounds, _ := strconv.Atoi(strings.TrimPrefix(parts[2], "i="))
	if err != nil || rounds < 4096 || rounds > 1_000_000 { // fewer make guessing cheap, more take a witness's processor
		return errors.New("the server's SCRAM has no salt, or not from 4096 to 1000000 iterations: set the password anew there")
	}
	salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		return err
	}
	final := "c=biws," + parts[0]
	said := first + "," + reply + "," + final
	proof := mac(salted, "Client Key")
	stored := sha256.Sum256(proof)
	subtle.XORBytes(proof, proof, mac(stored[:], said))
	reply, err = c.exchange(final+",p="+b64.EncodeToString(proof), authFinal)
	if err == nil && !hmac.Equal([]byte(reply), []byte("v="+b64.EncodeToString(mac(mac(salted, "Server Key"), said)))) {
		return errImpostor
	}
	return err
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}
