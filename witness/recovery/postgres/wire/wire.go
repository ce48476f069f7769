// Package wire is as much of a client of PostgreSQL as a witness needs: TLS, SCRAM-SHA-256 and simple queries, by version 3.0 of
// the "Frontend/Backend Protocol" in PostgreSQL's manual. pgconn would weigh 370 kB in the packed image. Start at [Open].
package wire

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"quorate/witness/words"
)

// Config is who logs in, and how.
type Config struct {
	User, Password, Database string

	TLS      *tls.Config // nil = none
	MustTLS  bool        // otherwise it goes on in clear if the server has none
	Verified bool        // TLS proves the name of the server, so it may be told the password
}

// Conn is a session, for one goroutine at a time.
type Conn struct {
	conn   net.Conn
	in     *bufio.Reader
	Broken bool // it is closed: by Close, or by anything but the refusal of a statement
}

// Error is a refusal or a warning of the server.
type Error struct {
	Severity string // ERROR, FATAL, WARNING …
	Code     string // SQLSTATE
	Message  string
}

func (e *Error) Error() string { return fmt.Sprintf("%s (SQLSTATE %s)", e.Message, e.Code) }

// Answer is what all statements of a query returned. NULL is "".
type Answer struct {
	Columns  []string // of the last statement that has any
	Rows     [][]string
	Warnings []*Error
}

// maxAnswer is in bytes: whoever answers must not fill the memory of a witness.
const maxAnswer = 1 << 20

var errProtocol = errors.New("what answers there does not speak PostgreSQL's protocol")

// Open logs in over a connection, which it closes if that fails.
func Open(ctx context.Context, conn net.Conn, cfg Config) (*Conn, error) {
	c := &Conn{conn: conn}
	return c, c.within(ctx, func() error {
		if err := c.secure(cfg); err != nil {
			return err
		}
		c.in = bufio.NewReader(c.conn)
		return c.login(cfg)
	})
}

// Close ends the session.
func (c *Conn) Close() {
	if !c.Broken {
		c.Broken = true
		_ = c.conn.SetDeadline(time.Now().Add(10 * time.Millisecond))
		_ = c.send("X", "") // or the server's log complains
		_ = c.conn.Close()
	}
}

// within runs an exchange that ctx interrupts. After any error of it the session is over.
func (c *Conn) within(ctx context.Context, exchange func() error) error {
	raw := c.conn
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	err := exchange()
	if interrupted := !stop(); interrupted || err != nil {
		if interrupted && err != nil {
			err = fmt.Errorf("%s does not answer in time", raw.RemoteAddr())
		}
		c.Broken, _ = true, raw.Close()
	}
	return err
}

func (c *Conn) secure(cfg Config) error {
	if cfg.TLS == nil {
		return nil
	}
	answer := make([]byte, 1) // unbuffered: what follows in clear must not count as if it had come by TLS
	if err := c.send("", "\x04\xd2\x16\x2f"); err != nil {
		return err
	}
	if _, err := io.ReadFull(c.conn, answer); err != nil {
		return err
	}
	switch {
	case answer[0] == 'S':
		c.conn = tls.Client(c.conn, cfg.TLS)
	case answer[0] != 'N':
		return errProtocol
	case cfg.MustTLS:
		return errors.New("the server offers no TLS, which the endpoint demands: set ssl = on there")
	}
	return nil
}

func (c *Conn) send(kind, body string) error {
	_, err := c.conn.Write(append(binary.BigEndian.AppendUint32([]byte(kind), uint32(len(body)+4)), body...))
	return err
}

func (c *Conn) receive() (kind byte, body []byte, err error) {
	head := make([]byte, 5)
	if _, err := io.ReadFull(c.in, head); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size < 4 || size > maxAnswer {
		return 0, nil, errProtocol
	}
	body = make([]byte, size-4)
	_, err = io.ReadFull(c.in, body)
	return head[0], body, err
}

// Query runs statements in one transaction. After an error the answer has what came before it. If the session is not Broken
// then, nothing was committed.
func (c *Conn) Query(ctx context.Context, sql string) (a Answer, err error) {
	var refusal error
	err = c.within(ctx, func() error {
		if err := c.send("Q", sql+"\x00"); err != nil {
			return err
		}
		for size := 0; size < maxAnswer; {
			kind, body, err := c.receive()
			if err != nil {
				return err
			}
			switch size += len(body) + 5; kind {
			case 'Z':
				return nil
			case 'T':
				a.Columns = columnsOf(body)
			case 'D':
				row, ok := rowOf(body)
				if !ok {
					return errProtocol
				}
				a.Rows = append(a.Rows, row)
			case 'N':
				if e := errorOf(body); e.Severity == "WARNING" {
					a.Warnings = append(a.Warnings, e)
				}
			case 'E':
				e := errorOf(body)
				if refusal = e; e.Severity != "ERROR" || strings.HasPrefix(e.Code, "08") { // 08: a pooler has lost its server
					return e
				}
			}
		}
		return errors.New("the answer is too long")
	})
	if err == nil {
		err = refusal
	}
	return a, err
}

func columnsOf(body []byte) (names []string) {
	const count, typing = 2, 18 // bytes before the first name, and after each
	for body = body[min(count, len(body)):]; len(body) > 0; body = body[min(typing, len(body)):] {
		var name []byte
		name, body, _ = bytes.Cut(body, []byte{0})
		names = append(names, string(name))
	}
	return names
}

func rowOf(body []byte) (row []string, ok bool) {
	if len(body) < 2 {
		return nil, false
	}
	for body = body[2:]; len(body) >= 4; {
		size := max(int(int32(binary.BigEndian.Uint32(body))), 0)
		if body = body[4:]; size > len(body) {
			return nil, false
		}
		row, body = append(row, string(body[:size])), body[size:]
	}
	return row, len(body) == 0
}

func errorOf(body []byte) *Error {
	fields := map[byte]string{}
	for field := range bytes.SplitSeq(body, []byte{0}) {
		if len(field) > 0 {
			fields[field[0]] = words.Clip(words.Text(field[1:]))
		}
	}
	// V is S without translation; poolers send only S.
	return &Error{Severity: words.Either(fields['V'] != "", fields['V'], fields['S']), Code: fields['C'], Message: fields['M']}
}

// Quote makes a literal of a text, whatever standard_conforming_strings says.
func Quote(text string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`, "\x00", "").Replace(text) + "'"
}
