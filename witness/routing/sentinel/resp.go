package sentinel

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"
)

const (
	// maxRequestBytes limits the arguments of one command together. An ID token fits within this limit.
	maxRequestBytes = 16 << 10
	maxArguments    = 128
	// maxLineBytes limits an inline command. It is the size of the read buffer.
	maxLineBytes = 1 << 10
	// tlsHandshakeByte is the first byte that a TLS client sends.
	tlsHandshakeByte = 0x16
)

// protocolError describes a malformed request. It never contains a part of the request.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) }

const errUnexpectedTLS protocolError = "the client uses TLS, but this port does not"

// readCommand reads an array of bulk strings or an inline command. An empty request has no arguments.
func readCommand(r *bufio.Reader) ([]string, error) {
	// A TLS handshake need not contain a line break, so both sides would wait for each other.
	if first, err := r.Peek(1); err == nil && first[0] == tlsHandshakeByte {
		return nil, errUnexpectedTLS
	}
	line, err := readLine(r)
	if err != nil {
		return nil, err
	}
	header, isArray := strings.CutPrefix(line, "*")
	if !isArray {
		return splitInline(line)
	}
	count, err := strconv.Atoi(header)
	if err != nil || count > maxArguments {
		return nil, protocolError("invalid multibulk length")
	}
	var args []string
	for remaining := maxRequestBytes; len(args) < count; {
		arg, err := readBulk(r, remaining)
		if err != nil {
			return nil, err
		}
		remaining -= len(arg)
		args = append(args, arg)
	}
	return args, nil
}

func readLine(r *bufio.Reader) (string, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return "", protocolError("too big inline request")
	}
	return string(bytes.TrimRight(line, "\r\n")), err
}

// readBulk reads a bulk string of at most limit bytes.
func readBulk(r *bufio.Reader, limit int) (string, error) {
	line, err := readLine(r)
	if err != nil {
		return "", err
	}
	header, isBulk := strings.CutPrefix(line, "$")
	if !isBulk {
		return "", protocolError("expected '$'")
	}
	size, err := strconv.Atoi(header)
	if err != nil || size < 0 || size > limit {
		return "", protocolError("invalid bulk length")
	}
	data := make([]byte, size+len("\r\n"))
	if _, err := io.ReadFull(r, data); err != nil {
		return "", err
	}
	if string(data[size:]) != "\r\n" {
		return "", protocolError("expected CRLF")
	}
	return string(data[:size]), nil
}

// splitInline splits an inline command at spaces. An argument may be in single or double quotes.
func splitInline(line string) ([]string, error) {
	var args []string
	for {
		if line = strings.TrimLeft(line, " \t"); line == "" {
			return args, nil
		}
		if len(args) == maxArguments {
			return nil, protocolError("too big inline request")
		}
		arg, rest, ok := cutInlineArgument(line)
		if !ok {
			return nil, protocolError("unbalanced quotes in request")
		}
		args = append(args, arg)
		line = rest
	}
}

// cutInlineArgument returns the first argument of a line that does not start with a space.
func cutInlineArgument(line string) (arg, rest string, ok bool) {
	switch line[0] {
	case '\'':
		return strings.Cut(line[1:], "'")
	case '"':
		quoted, err := strconv.QuotedPrefix(line)
		if err != nil {
			return "", "", false
		}
		arg, err = strconv.Unquote(quoted)
		return arg, line[len(quoted):], err == nil
	}
	if end := strings.IndexAny(line, " \t"); end >= 0 {
		return line[:end], line[end:], true
	}
	return line, "", true
}

// encoder collects the replies for one connection, in RESP2 or RESP3.
type encoder struct {
	data    []byte
	isRESP3 bool
}

func (e *encoder) addHeader(kind byte, n int) {
	e.data = append(strconv.AppendInt(append(e.data, kind), int64(n), 10), "\r\n"...)
}

func (e *encoder) addInteger(n int) { e.addHeader(':', n) }

func (e *encoder) startArray(length int) { e.addHeader('*', length) }

// startMap starts a map, which is a flat array in RESP2.
func (e *encoder) startMap(pairs int) {
	if e.isRESP3 {
		e.addHeader('%', pairs)
	} else {
		e.startArray(2 * pairs)
	}
}

// startPush starts a message of a subscription, which is an array in RESP2.
func (e *encoder) startPush(length int) {
	if e.isRESP3 {
		e.addHeader('>', length)
	} else {
		e.startArray(length)
	}
}

// addNull adds a null. In RESP2, kind selects a null array ('*') or a null string ('$').
func (e *encoder) addNull(kind byte) {
	if e.isRESP3 {
		e.data = append(e.data, "_\r\n"...)
	} else {
		e.addHeader(kind, -1)
	}
}

func (e *encoder) addStrings(values ...string) {
	for _, value := range values {
		e.addHeader('$', len(value))
		e.data = append(append(e.data, value...), "\r\n"...)
	}
}

// addFields adds a map from alternating names and values.
func (e *encoder) addFields(fields []string) {
	e.startMap(len(fields) / 2)
	e.addStrings(fields...)
}

func (e *encoder) addStatus(text string) { e.data = append(e.data, "+"+text+"\r\n"...) }

// lineBreaks keeps an argument that is quoted in an error from starting another reply.
var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// addError adds an error. The text starts with its code, such as ERR.
func (e *encoder) addError(text string) {
	e.data = append(e.data, "-"+lineBreaks.Replace(text)+"\r\n"...)
}
