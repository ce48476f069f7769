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

// browser is one Chromium with one tab, driven by the DevTools protocol over a pair of pipes: JSON, each message ended by a
// zero byte (https://chromedevtools.github.io/devtools-protocol/). Its test fails at the end if the page has logged an error,
// broken its content policy, opened a dialog, or asked a server that the test has not opened.
type browser struct {
	t       *testing.T
	orders  *os.File
	answers chan message
	sent    int
	session string
	screens string // a folder beside the logs

	mu        sync.Mutex
	faults    []string
	tolerated []string
}

type message struct {
	ID             int
	Method         string
	Params, Result json.RawMessage
	Error          *struct{ Message string }
}

type object = map[string]any

// profile is what a person has told the browser. The zero value trusts no witness that has TLS.
type profile struct {
	trusts []string      // files with the certificates of authorities
	shows  *lab.Identity // a client certificate, shown to whoever asks
}

// browse starts a browser on a host, with a window of 1280 by 800 pixels.
func browse(t *testing.T, on *lab.Host, p profile) *browser {
	t.Helper()
	home := must.Get(os.MkdirTemp("", "chromium"))(t) // short: it has a socket
	t.Cleanup(func() { _ = os.RemoveAll(home) })      // its crash handler may still write there
	p.install(t, on, home)
	pipe := func(name string) *os.File {
		must.NoError(t, syscall.Mkfifo(filepath.Join(home, name), 0o600))
		return must.Get(os.OpenFile(filepath.Join(home, name), os.O_RDWR, 0))(t)
	}
	b, answers := &browser{t: t, orders: pipe("orders"), answers: make(chan message, 16)}, pipe("answers")
	process := on.MustStart(t, lab.Command{Name: "chromium", Dir: home, Env: []string{"HOME=" + home, "TMPDIR=" + home, "TZ=UTC"}, Argv: []string{
		"setpriv", "--bounding-set=-sys_nice", // as root it would put its threads before all witnesses on the machine
		"sh", "-c", `exec chromium "$@" 3<orders 4>answers`, "sh", "--remote-debugging-pipe", "--user-data-dir=profile", "--headless",
		"--no-sandbox", // the laboratory runs as root
		"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--disable-extensions", "--password-store=basic", "--hide-scrollbars", "--lang=en-GB", "--no-startup-window",
	}})
	b.screens = filepath.Join(filepath.Dir(process.LogPath), "screens")
	go b.read(answers)
	t.Cleanup(func() {
		if t.Failed() {
			png, _ := b.screenshot(true) // empty if Chromium is what has failed
			lab.WriteFile(t, b.screens, "last.png", string(png))
		}
		process.Kill()
		_, _ = b.orders.Close(), answers.Close()
		for _, fault := range b.takeFaults() {
			t.Error("in the browser: " + fault)
		}
	})
	var tab struct{ TargetID, SessionID string }
	b.do("Target.createTarget", object{"url": "about:blank"}, &tab)
	b.do("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.do(domain+".enable", nil, nil)
	}
	b.do("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil)
	b.resize(1280, 800)
	return b
}

// install writes where Chromium looks: certificates into the database of NSS, and the answer to "which certificate?".
func (p profile) install(t *testing.T, on *lab.Host, home string) {
	t.Helper()
	lab.WriteFile(t, home, "profile/Default/Preferences", `{"profile":{"content_settings":{"exceptions":{"auto_select_certificate":{"*,*":{"setting":{"filters":[{}]}}}}}}}`)
	db := filepath.Join(home, ".pki", "nssdb")
	must.NoError(t, os.MkdirAll(db, 0o700))
	on.Run(t, "certutil", "-d", db, "-N", "--empty-password")
	for _, ca := range p.trusts {
		on.Run(t, "certutil", "-d", db, "-A", "-t", "C,,", "-n", ca, "-i", ca)
	}
	if p.shows != nil {
		on.Run(t, "openssl", "pkcs12", "-export", "-in", p.shows.Cert, "-inkey", p.shows.Key, "-passout", "pass:", "-out", home+"/client.p12")
		on.Run(t, "pk12util", "-d", db, "-i", home+"/client.p12", "-W", "")
	}
}

func (b *browser) read(answers *os.File) {
	for r := bufio.NewReader(answers); ; {
		raw, err := r.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(raw[:len(raw)-1], &m) != nil {
			return
		}
		if m.ID != 0 {
			b.answers <- m
		} else if fault := faultOf(m); fault != "" {
			b.mu.Lock()
			b.faults = append(b.faults, fault)
			b.mu.Unlock()
		}
	}
}

// faultOf says what is wrong with an event, or "". Each request is, unless its server is tolerated.
func faultOf(m message) string {
	var p struct {
		Type    string
		Entry   struct{ Level, Text, URL string }
		Request struct{ URL string }
	}
	_ = json.Unmarshal(m.Params, &p) // other events have other shapes
	switch {
	case m.Method == "Log.entryAdded" && p.Entry.Level == "error": // the content policy reports here
		return p.Entry.Text + " at " + p.Entry.URL
	case m.Method == "Network.requestWillBeSent" && !strings.HasPrefix(p.Request.URL, "data:"):
		return "a request to " + p.Request.URL
	case m.Method == "Runtime.consoleAPICalled" && p.Type == "error", m.Method == "Runtime.exceptionThrown", m.Method == "Page.javascriptDialogOpening":
		return fmt.Sprintf("%s %.600s", m.Method, m.Params)
	}
	return ""
}

// tolerate names faults that the case brings about, by a regular expression: `status of 401`, `request to https://idp`.
func (b *browser) tolerate(pattern string) { b.tolerated = append(b.tolerated, pattern) }

// takeFaults returns those so far, each once.
func (b *browser) takeFaults() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	faults := slices.Compact(slices.Sorted(slices.Values(b.faults)))
	b.faults = nil
	return slices.DeleteFunc(faults, regexp.MustCompile(cmp.Or(strings.Join(b.tolerated, "|"), "^$")).MatchString)
}

// call sends one command and decodes its result into out, unless that is nil.
func (b *browser) call(method string, params object, out any) error {
	b.sent++
	order := object{"id": b.sent, "method": method, "params": params}
	if b.session != "" {
		order["sessionId"] = b.session
	}
	raw, err := json.Marshal(order)
	if err == nil {
		err = b.orders.SetWriteDeadline(time.Now().Add(lab.DefaultTimeout))
	}
	if err == nil {
		_, err = b.orders.Write(append(raw, 0))
	}
	for late := time.After(lab.DefaultTimeout); err == nil; {
		select {
		case <-late:
			err = errors.New("Chromium does not answer")
		case m := <-b.answers:
			switch {
			case m.ID != b.sent:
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

// do is call for what has to succeed.
func (b *browser) do(method string, params object, out any) {
	b.t.Helper()
	must.NoError(b.t, b.call(method, params, out))
}

// evaluate runs JavaScript in the page, past its content policy, awaits it, and decodes its value into out, unless that is nil.
func (b *browser) evaluate(script string, out any) error {
	var r struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	switch err := b.call("Runtime.evaluate", object{"expression": script, "awaitPromise": true, "returnByValue": out != nil}, &r); {
	case err == nil && r.ExceptionDetails != nil:
		return errors.New(r.ExceptionDetails.Exception.Description)
	case err != nil, out == nil:
		return err
	}
	return json.Unmarshal(r.Result.Value, out)
}

// js is the value of some JavaScript.
func js[T any](b *browser, script string) (value T) {
	b.t.Helper()
	must.NoError(b.t, b.evaluate(script, &value))
	return value
}
