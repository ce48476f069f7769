//go:build integration

package webui

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/test/lab"
)

type object = map[string]any

// message is a response of a browser, or an event if ID is 0. The DevTools protocol and WebDriver
// BiDi use the same format, except for errors.
type message struct {
	ID             int
	Method         string
	Params, Result json.RawMessage
	Error          json.RawMessage // Error is an object in DevTools, and a string in BiDi.
	Message        string          // Message explains a BiDi error.
}

// deadlineWriter is a pipe or a WebSocket connection.
type deadlineWriter interface {
	io.Writer
	SetWriteDeadline(time.Time) error
}

// connection sends commands to a browser, one at a time.
type connection struct {
	requests   deadlineWriter
	terminator string // terminator follows each request.
	sessionID  string // sessionID selects the tab in the DevTools protocol.
	responses  chan message
	lastID     int
}

// readMessages calls receive until it fails. It passes responses to call, and events to
// handleEvent.
func (c *connection) readMessages(receive func(*message) error, handleEvent func(message)) {
	defer close(c.responses)
	for {
		var m message
		if receive(&m) != nil {
			return
		}
		if m.ID != 0 {
			c.responses <- m
		} else {
			handleEvent(m)
		}
	}
}

// call sends one command, waits for its response, and decodes the result into out unless out is
// nil.
func (c *connection) call(method string, params object, out any) error {
	if err := c.send(method, params); err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	timeout := time.After(lab.DefaultTimeout)
	for {
		select {
		case <-timeout:
			return fmt.Errorf("%s: the browser does not respond", method)
		case m, isOpen := <-c.responses:
			switch {
			case !isOpen:
				return fmt.Errorf("%s: the browser has closed the connection", method)
			case m.ID != c.lastID: // This is a late response to an earlier command.
			case m.Error != nil:
				return fmt.Errorf("%s: %s %s", method, m.Error, m.Message)
			case out == nil:
				return nil
			default:
				return json.Unmarshal(m.Result, out)
			}
		}
	}
}

func (c *connection) send(method string, params object) error {
	c.lastID++
	request := object{"id": c.lastID, "method": method, "params": params}
	if c.sessionID != "" {
		request["sessionId"] = c.sessionID
	}
	raw, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if err := c.requests.SetWriteDeadline(time.Now().Add(lab.DefaultTimeout)); err != nil {
		return err
	}
	_, err = c.requests.Write(append(raw, c.terminator...))
	return err
}
