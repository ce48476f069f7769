package redis

import (
	"errors"
	"net"
)

const (
	// maxLengthLine is the longest accepted line that announces the length of a string.
	maxLengthLine = len("$99999\r")
	maxLine       = 100_000
)

var errUnexpectedResponse = errors.New("the server sent too much data or an unexpected data type")

// limitedConn keeps a faulty server from filling the memory of a witness. It rejects long lines,
// strings of 100,000 bytes or more, and arrays, which none of the driver's commands return.
type limitedConn struct {
	net.Conn
	first  byte // first is the first byte of the current line.
	length int  // length is the number of bytes in the current line so far.
}

// Read reads from the connection, and returns errUnexpectedResponse if the data exceeds a limit. In
// the Redis protocol, a line that starts with '$' announces a string, and '*' an array.
func (c *limitedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for _, b := range p[:n] {
		if b == '\n' {
			c.length = 0
			continue
		}
		if c.length == 0 {
			c.first = b
		}
		c.length++
		longString := c.first == '$' && c.length > maxLengthLine
		if c.first == '*' || longString || c.length > maxLine {
			return 0, errUnexpectedResponse
		}
	}
	return n, err
}
