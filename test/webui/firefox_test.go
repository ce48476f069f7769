//go:build integration

package webui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/net/websocket"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// firefox is the [driver] for Firefox. It uses WebDriver BiDi over a WebSocket connection
// (https://w3c.github.io/webdriver-bidi/).
type firefox struct {
	connection
	// pageTab is the ID of the tab that shows the page under test.
	pageTab string
	// privilegedTab is the ID of a background tab whose scripts can control Firefox itself. It
	// provides the features that the BiDi implementation of Firefox 140 lacks.
	privilegedTab string
}

// firefoxOrigin is the Origin header of the WebSocket handshake. The WebSocket library always sends
// this header, and Firefox rejects every origin that is not listed on its command line.
const firefoxOrigin = "http://127.0.0.1"

// firefoxPreferences complements the preferences that Firefox sets for every remote session, which
// already disable updates and Safe Browsing.
var firefoxPreferences = object{
	// These preferences prevent background connections.
	"app.normandy.enabled":                       false,
	"browser.newtab.preload":                     false,
	"browser.newtabpage.enabled":                 false,
	"browser.region.network.url":                 "",
	"browser.startup.homepage_override.mstone":   "ignore",
	"browser.startup.page":                       0,
	"datareporting.healthreport.uploadEnabled":   false,
	"datareporting.policy.dataSubmissionEnabled": false,
	"datareporting.usage.uploadEnabled":          false,
	"media.gmp-manager.updateEnabled":            false,
	"network.captive-portal-service.enabled":     false,
	"network.connectivity-service.enabled":       false,
	"network.dns.disablePrefetch":                true,
	"network.http.speculative-parallel-limit":    0,
	"network.proxy.type":                         0,
	"network.trr.mode":                           5,
	"services.settings.server":                   "data:,#remote-settings-dummy/v1",
	"telemetry.fog.test.localhost_port":          -1,

	// Idle content processes would only use CPU time.
	"dom.ipc.processPrelaunch.enabled": false,
	// Scroll bars must not take up any width, as in Chromium.
	"ui.useOverlayScrollbars": 1,
	// A popup with earlier inputs would intercept key presses.
	"browser.formfill.enable": false,
}

// startFirefox starts Firefox on a host, with a window of 1280 by 800 pixels. When the test ends,
// it stops Firefox and reports the problems that occurred on the page. Firefox trusts no witness
// that uses TLS.
func startFirefox(t *testing.T, host *lab.Host) *browser {
	t.Helper()
	home := must.Get(os.MkdirTemp("", "firefox"))(t)
	// Errors are ignored, because a child process of Firefox may still write to the directory.
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	var preferences strings.Builder
	for name, value := range firefoxPreferences {
		fmt.Fprintf(&preferences, "user_pref(%q, %#v);\n", name, value)
	}
	profileDir := filepath.Dir(lab.WriteFile(t, home, "profile/user.js", preferences.String()))
	process := host.MustStart(t, lab.Command{
		Name: "firefox",
		Dir:  home,
		Env: []string{
			"HOME=" + home, "TMPDIR=" + home, "TZ=UTC", "MOZ_CRASHREPORTER_DISABLE=1",
			// Without this variable, a release build ignores services.settings.server.
			"MOZ_REMOTE_SETTINGS_DEVTOOLS=1",
		},
		Argv: []string{
			// As root, Firefox could give its threads priority over all witnesses on the machine.
			"setpriv", "--bounding-set=-sys_nice",
			"firefox-esr", "--headless", "--no-remote", "--profile", profileDir,
			"--remote-debugging-port=0", "--remote-allow-origins", firefoxOrigin, "--remote-allow-system-access",
			"about:blank",
		},
	})
	t.Cleanup(process.Kill)
	socket := lab.WaitValue(t, lab.DefaultTimeout, "Firefox", func(ctx context.Context) (*websocket.Conn, error) {
		return dialFirefox(ctx, host, profileDir)
	})
	t.Cleanup(func() { _ = socket.Close() })

	b := &browser{t: t}
	f := &firefox{connection: connection{requests: socket, responses: make(chan message, 16)}}
	decoder := json.NewDecoder(socket)
	go f.readMessages(func(m *message) error { return decoder.Decode(m) }, func(event message) {
		if problem := checkFirefoxEvent(event); problem != nil {
			b.recordProblem(problem)
		}
	})
	f.openTabs(t)
	b.attach(f, process, "screens-firefox")
	return b
}

// dialFirefox connects to the port that Firefox has chosen and has written to its profile.
func dialFirefox(ctx context.Context, host *lab.Host, profileDir string) (*websocket.Conn, error) {
	raw, err := os.ReadFile(filepath.Join(profileDir, "WebDriverBiDiServer.json"))
	if err != nil {
		return nil, err
	}
	var server struct {
		Port int `json:"ws_port"`
	}
	if err := json.Unmarshal(raw, &server); err != nil {
		return nil, err
	}
	address := fmt.Sprintf("127.0.0.1:%d", server.Port)
	config, err := websocket.NewConfig("ws://"+address+"/session", firefoxOrigin)
	if err != nil {
		return nil, err
	}
	conn, err := host.DialTCP(ctx, address)
	if err != nil {
		return nil, err
	}
	socket, err := websocket.NewClient(config, conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return socket, nil
}

// openTabs starts the BiDi session, opens both tabs, and subscribes to the events of the page.
func (f *firefox) openTabs(t *testing.T) {
	t.Helper()
	must.NoError(t, f.call("session.new", object{"capabilities": object{}}, nil))
	var tree struct{ Contexts []struct{ Context string } }
	must.NoError(t, f.call("browsingContext.getTree", object{}, &tree))
	f.privilegedTab = tree.Contexts[0].Context
	must.NoError(t, f.call("browsingContext.navigate",
		object{"context": f.privilegedTab, "url": "about:config", "wait": "complete"}, nil))

	var tab struct{ Context string }
	must.NoError(t, f.call("browsingContext.create", object{"type": "tab"}, &tab))
	f.pageTab = tab.Context
	events := []string{
		"log.entryAdded", "browsingContext.userPromptOpened",
		"network.beforeRequestSent", "network.responseStarted", "network.fetchError",
	}
	must.NoError(t, f.call("session.subscribe", object{"events": events, "contexts": []string{f.pageTab}}, nil))
}

// streamErrorPattern matches the errors that Firefox logs for an EventSource, even if a navigation
// has ended the stream. The network events report the real failures.
var streamErrorPattern = regexp.MustCompile(
	`^Firefox can.t establish a connection to|^The connection to .* was interrupted while the page was loading`)

// checkFirefoxEvent is like [checkChromiumEvent] for a BiDi event. Unlike Chromium, Firefox does
// not log failed requests as errors, so they are detected from network events. The errors use
// Chromium's terms, so that the same patterns for tolerateProblem work in both browsers.
func checkFirefoxEvent(event message) error {
	var params struct {
		Level, Text, ErrorText string
		Request                struct{ URL string }
		Response               struct{ Status int }
	}
	// Other events have other parameters, so a decoding error is ignored.
	_ = json.Unmarshal(event.Params, &params)
	address := params.Request.URL
	isCanceled := params.ErrorText == "NS_BINDING_ABORTED"
	switch {
	case streamErrorPattern.MatchString(params.Text):
		return nil
	case event.Method == "log.entryAdded" && params.Level == "error":
		return errors.New(strings.Replace(params.Text, "Content-Security-Policy", "Content Security Policy", 1))
	case event.Method == "network.beforeRequestSent" && !strings.HasPrefix(address, "data:"):
		return errors.New("a request to " + address)
	case event.Method == "network.responseStarted" && params.Response.Status >= 400:
		return fmt.Errorf("the server responded with a status of %d at %s", params.Response.Status, address)
	case event.Method == "network.fetchError" && !isCanceled:
		return fmt.Errorf("net::ERR_FAILED (%s) at %s", params.ErrorText, address)
	case event.Method == "browsingContext.userPromptOpened":
		return fmt.Errorf("%s %.600s", event.Method, event.Params)
	}
	return nil
}
