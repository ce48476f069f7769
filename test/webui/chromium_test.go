//go:build integration

package webui

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// chromium is the [driver] for Chromium. It uses the DevTools protocol over two pipes, with JSON
// messages that each end with a zero byte (https://chromedevtools.github.io/devtools-protocol/).
type chromium struct{ connection }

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
	requests, responses := pipe("requests"), pipe("responses")
	process := host.MustStart(t, lab.Command{
		Name: "chromium",
		Dir:  home,
		// Chromium 148 adds FC_FONTATIONS to its own environment while other threads read that
		// environment, and about one start in a hundred crashed under load. If the variable already
		// exists, the C library does not have to reallocate the environment.
		Env: []string{"HOME=" + home, "TMPDIR=" + home, "TZ=UTC", "FC_FONTATIONS=1"},
		Argv: []string{
			// As root, Chromium would give its threads priority over all witnesses on the machine.
			"setpriv", "--bounding-set=-sys_nice",
			"sh", "-c", `exec chromium "$@" 3<requests 4>responses`, "sh", "--remote-debugging-pipe",
			"--user-data-dir=profile",
			"--headless",
			"--no-sandbox", // The test environment runs as root.
			"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
			"--disable-component-update", "--disable-sync",
			"--disable-extensions", "--password-store=basic", "--hide-scrollbars", "--lang=en-GB",
			"--no-startup-window",
		},
	})
	t.Cleanup(func() {
		process.Kill()
		_ = requests.Close()
		_ = responses.Close()
	})
	b := &browser{t: t}
	c := &chromium{connection{requests: requests, terminator: "\x00", responses: make(chan message, 16)}}
	reader := bufio.NewReader(responses)
	receive := func(m *message) error {
		raw, err := reader.ReadBytes(0)
		if err != nil {
			return err
		}
		return json.Unmarshal(raw[:len(raw)-1], m)
	}
	go c.readMessages(receive, func(event message) {
		if problem := checkChromiumEvent(event); problem != nil {
			b.recordProblem(problem)
		}
	})
	c.openTab(t)
	b.attach(c, process, "screens")
	return b
}

// openTab opens the tab that receives all later commands, and subscribes to its events.
func (c *chromium) openTab(t *testing.T) {
	t.Helper()
	var tab struct{ TargetID, SessionID string }
	must.NoError(t, c.call("Target.createTarget", object{"url": "about:blank"}, &tab))
	must.NoError(t, c.call("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab))
	c.sessionID = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		must.NoError(t, c.call(domain+".enable", nil, nil))
	}
	must.NoError(t, c.call("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil))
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

// checkChromiumEvent returns an error if a DevTools event indicates a problem. Every request counts
// as a problem here. The requests to expected servers are removed later, by takeProblems.
func checkChromiumEvent(event message) error {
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

// isChromium reports whether the browser supports mustCall.
func (b *browser) isChromium() bool {
	_, ok := b.driver.(*chromium)
	return ok
}

// mustCall sends a DevTools command, and decodes the result into out unless out is nil. An error
// ends the test, and so does a call in Firefox.
func (b *browser) mustCall(method string, params object, out any) {
	b.t.Helper()
	c, ok := b.driver.(*chromium)
	if !ok {
		b.t.Fatalf("%s requires Chromium", method)
	}
	must.NoError(b.t, c.call(method, params, out))
}
