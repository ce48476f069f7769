package snmppdu

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	stateFile    = "state.json"
	settingsFile = "settings.json"
)

// Handler serves a simulated PDU through snmpd's pass_persist protocol (snmpd.conf(5)). It stores
// the PDU's state in one file, and reads the PDU's settings from another.
type Handler struct {
	pdu *PDU
	dir string
}

// NewHandler returns a handler for the named profile. It keeps the PDU's state in dir, and resumes
// from the state file there if one exists.
func NewHandler(profile, dir string) (*Handler, error) {
	pdu, err := New(profile)
	if err != nil {
		return nil, err
	}
	h := &Handler{pdu: pdu, dir: dir}
	if err := readJSON(filepath.Join(dir, stateFile), &pdu.state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return h, h.saveState()
}

func (h *Handler) saveState() error {
	h.pdu.mu.Lock()
	defer h.pdu.mu.Unlock()
	return writeJSON(filepath.Join(h.dir, stateFile), h.pdu.state)
}

// Serve reads pass_persist requests from in and writes the responses to out, until in ends. It
// saves the state after every write to the PDU.
func (h *Handler) Serve(in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	nextLine := func() string {
		lines.Scan()
		return strings.TrimSpace(lines.Text())
	}
	for lines.Scan() {
		var settings Settings
		// The test may have changed the settings since the last request.
		if readJSON(filepath.Join(h.dir, settingsFile), &settings) == nil {
			h.pdu.Configure(settings)
		}
		var response string
		switch strings.ToLower(strings.TrimSpace(lines.Text())) {
		case "": // After the value of a set request, snmpd sends an extra empty line.
			continue
		case "ping":
			response = "PONG"
		case "get":
			response = h.get(nextLine(), false)
		case "getnext":
			response = h.get(nextLine(), true)
		case "set":
			oid := nextLine()
			kind, value, _ := strings.Cut(nextLine(), " ")
			n, err := strconv.Atoi(strings.Trim(value, `" `))
			if err != nil {
				kind = "no number"
			}
			var slow time.Duration
			response, slow = h.pdu.set(parseOID(oid), kind, n)
			if err := h.saveState(); err != nil {
				return err
			}
			time.Sleep(slow)
		default:
			response = "NONE"
		}
		if _, err := io.WriteString(out, response+"\n"); err != nil {
			return err
		}
	}
	return lines.Err()
}

// get returns the pass_persist response for the object at oid, or for the following object if next
// is true.
func (h *Handler) get(oid string, next bool) string {
	at, kind, value := h.pdu.get(parseOID(oid), next)
	if at == nil {
		return "NONE"
	}
	return formatOID(at) + "\n" + kind + "\n" + value
}
