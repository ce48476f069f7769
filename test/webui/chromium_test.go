//go:build integration

package webui

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// browser is one Chromium process with one tab. It is controlled through the DevTools protocol over
// two pipes, as JSON messages that each end with a zero byte
// (https://chromedevtools.github.io/devtools-protocol/).
//
// The test fails at its end if the page has logged an error, violated its Content Security Policy,
// opened a JavaScript dialog, or sent a request to a server that the test has not opened.
type browser struct {
	t             *testing.T
	requests      *os.File
	responses     chan message
	lastID        int
	session       string
	screenshotDir string // screenshotDir is next to the logs.

	mu                sync.Mutex
	problems          []string
	toleratedPatterns []string
}

// message is a DevTools response, or an event if ID is 0.
type message struct {
	ID             int
	Method         string
	Params, Result json.RawMessage
	Error          *struct{ Message string }
}

type object = map[string]any

// profile holds the certificate settings of the browser. With the zero value, the browser trusts no
// witness that uses TLS.
type profile struct {
	caFiles    []string      // caFiles are the certificate files of the trusted CAs.
	clientCert *lab.Identity // clientCert, if set, is presented to every server that asks.
}

// startBrowser starts Chromium on a host, with a window of 1280 by 800 pixels. When the test ends,
// it stops Chromium and reports the problems that occurred on the page.
func startBrowser(t *testing.T, host *lab.Host, p profile) *browser {
	t.Helper()
	// The path must be short, because Chromium creates a Unix socket in this directory.
	home := must.Get(os.MkdirTemp("", "chromium"))(t)
	// Errors are ignored, because Chromium's crash handler may still write to the directory.
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	p.install(t, host, home)
	pipe := func(name string) *os.File {
		must.NoError(t, syscall.Mkfifo(filepath.Join(home, name), 0o600))
		return must.Get(os.OpenFile(filepath.Join(home, name), os.O_RDWR, 0))(t)
	}
	b := &browser{t: t, requests: pipe("orders"), responses: make(chan message, 16)}
	responses := pipe("answers")
	process := host.MustStart(t, lab.Command{
		Name: "chromium",
		Dir:  home,
		Env:  []string{"HOME=" + home, "TMPDIR=" + home, "TZ=UTC"},
		Argv: []string{
			// As root, Chromium would give its threads priority over all witnesses on the machine.
			"setpriv", "--bounding-set=-sys_nice",
			"sh", "-c", `exec chromium "$@" 3<orders 4>answers`, "sh", "--remote-debugging-pipe",
			"--user-data-dir=profile",
			"--headless",
			"--no-sandbox", // The test environment runs as root.
			"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
			"--disable-component-update", "--disable-sync",
			"--disable-extensions", "--password-store=basic", "--hide-scrollbars", "--lang=en-GB",
			"--no-startup-window",
		},
	})
	b.screenshotDir = filepath.Join(filepath.Dir(process.LogPath), "screens")
	go b.readResponses(responses)
	t.Cleanup(func() {
		if t.Failed() {
			png, _ := b.takeScreenshot(true) // The image is empty if Chromium itself has failed.
			lab.WriteFile(t, b.screenshotDir, "last.png", string(png))
		}
		process.Kill()
		_ = b.requests.Close()
		_ = responses.Close()
		for _, problem := range b.takeProblems() {
			t.Error("in the browser: " + problem)
		}
	})
	var tab struct{ TargetID, SessionID string }
	b.mustCall("Target.createTarget", object{"url": "about:blank"}, &tab)
	b.mustCall("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.mustCall(domain+".enable", nil, nil)
	}
	b.mustCall("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil)
	b.resizeWindow(1280, 800)
	return b
}

// install writes the profile to Chromium's home directory. It adds the certificates to the NSS
// database, and sets the preference that selects a client certificate without a prompt.
func (p profile) install(t *testing.T, host *lab.Host, home string) {
	t.Helper()
	lab.WriteFile(t, home, "profile/Default/Preferences",
		`{"profile":{"content_settings":{"exceptions":{"auto_select_certificate":{"*,*":{"setting":{"filters":[{}]}}}}}}}`)
	db := filepath.Join(home, ".pki", "nssdb")
	must.NoError(t, os.MkdirAll(db, 0o700))
	host.Run(t, "certutil", "-d", db, "-N", "--empty-password")
	for _, ca := range p.caFiles {
		host.Run(t, "certutil", "-d", db, "-A", "-t", "C,,", "-n", ca, "-i", ca)
	}
	if p.clientCert != nil {
		host.Run(t, "openssl", "pkcs12", "-export", "-in", p.clientCert.Cert, "-inkey", p.clientCert.Key, "-passout",
			"pass:", "-out", home+"/client.p12")
		host.Run(t, "pk12util", "-d", db, "-i", home+"/client.p12", "-W", "")
	}
}

// readResponses reads DevTools messages until the pipe closes. It passes responses to call, and
// records the events that indicate a problem.
func (b *browser) readResponses(responses *os.File) {
	for r := bufio.NewReader(responses); ; {
		raw, err := r.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(raw[:len(raw)-1], &m) != nil {
			return
		}
		if m.ID != 0 {
			b.responses <- m
		} else if problem := checkEvent(m); problem != nil {
			b.mu.Lock()
			b.problems = append(b.problems, problem.Error())
			b.mu.Unlock()
		}
	}
}

// checkEvent returns an error if a DevTools event indicates a problem. Every network request counts
// as a problem here. The requests to expected servers are removed later, by takeProblems.
func checkEvent(event message) error {
	var params struct {
		Type    string
		Entry   struct{ Level, Text, URL string }
		Request struct{ URL string }
	}
	// Other events have other parameters, so a decoding error is ignored.
	_ = json.Unmarshal(event.Params, &params)
	isConsoleError := event.Method == "Runtime.consoleAPICalled" && params.Type == "error"
	switch {
	case event.Method == "Log.entryAdded" && params.Entry.Level == "error":
		// Violations of the Content Security Policy are reported here.
		return errors.New(params.Entry.Text + " at " + params.Entry.URL)
	case event.Method == "Network.requestWillBeSent" && !strings.HasPrefix(params.Request.URL, "data:"):
		return errors.New("a request to " + params.Request.URL)
	case isConsoleError, event.Method == "Runtime.exceptionThrown", event.Method == "Page.javascriptDialogOpening":
		return fmt.Errorf("%s %.600s", event.Method, event.Params)
	}
	return nil
}

// tolerateProblem ignores the problems that match a regular expression, because the test causes
// them on purpose. Examples are `status of 401` and `request to https://idp`.
func (b *browser) tolerateProblem(pattern string) {
	b.toleratedPatterns = append(b.toleratedPatterns, pattern)
}

// takeProblems returns the recorded problems that are not tolerated, without duplicates, and clears
// the record.
func (b *browser) takeProblems() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	problems := slices.Compact(slices.Sorted(slices.Values(b.problems)))
	b.problems = nil
	return slices.DeleteFunc(problems,
		regexp.MustCompile(cmp.Or(strings.Join(b.toleratedPatterns, "|"), "^$")).MatchString)
}

// call sends one DevTools command, waits for its response, and decodes the result into out unless
// out is nil.
func (b *browser) call(method string, params object, out any) error {
	b.lastID++
	request := object{"id": b.lastID, "method": method, "params": params}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	raw, err := json.Marshal(request)
	if err == nil {
		err = b.requests.SetWriteDeadline(time.Now().Add(lab.DefaultTimeout))
	}
	if err == nil {
		_, err = b.requests.Write(append(raw, 0))
	}
	for timeout := time.After(lab.DefaultTimeout); err == nil; {
		select {
		case <-timeout:
			err = errors.New("Chromium does not answer")
		case m := <-b.responses:
			switch {
			// This is a late response to an earlier command.
			case m.ID != b.lastID:
			case m.Error != nil:
				err = errors.New(m.Error.Message)
			case out == nil:
				return nil
			default:
				return json.Unmarshal(m.Result, out)
			}
		}
	}
	return fmt.Errorf("%s: %w", method, err)
}

// mustCall is like call, but an error ends the test.
func (b *browser) mustCall(method string, params object, out any) {
	b.t.Helper()
	must.NoError(b.t, b.call(method, params, out))
}

// evaluate runs JavaScript in the page, bypassing the Content Security Policy. It awaits the
// result, and decodes it into out unless out is nil.
func (b *browser) evaluate(script string, out any) error {
	var r struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	params := object{"expression": script, "awaitPromise": true, "returnByValue": out != nil}
	if err := b.call("Runtime.evaluate", params, &r); err != nil {
		return err
	}
	if r.ExceptionDetails != nil {
		return errors.New(r.ExceptionDetails.Exception.Description)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(r.Result.Value, out)
}

// mustEval runs JavaScript in the page and returns its value. An error ends the test.
func mustEval[T any](b *browser, script string) (value T) {
	b.t.Helper()
	must.NoError(b.t, b.evaluate(script, &value))
	return value
}
