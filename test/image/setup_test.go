//go:build integration

package image

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

var (
	setupCode        = regexp.MustCompile(`Code: (\S+)`)
	setupFingerprint = regexp.MustCompile(`  ((?:[0-9A-F]{4} ){3}[0-9A-F]{4})`)
)

// setupPage is a client of the appliance's setup page. It trusts only the certificate whose
// fingerprint the console shows.
type setupPage struct {
	url, code string
	client    *http.Client
}

// openSetupPage reads the access code and the certificate fingerprint from the console, as a
// technician would, and returns a client of the setup page.
func (m *vm) openSetupPage() *setupPage {
	m.t.Helper()
	m.waitForConsole("https://" + m.address)
	p := &setupPage{url: "https://" + m.address}
	var fingerprint string
	mustPoll(m.t, time.Minute, "a code and a fingerprint", func(context.Context) error {
		text := strings.Join(m.consoleLines(), "\n")
		text = text[strings.LastIndex(text, "Set up this witness"):]
		fingerprint = ""
		for _, part := range setupFingerprint.FindAllStringSubmatch(text, -1) {
			fingerprint += strings.ReplaceAll(part[1], " ", "")
		}
		code := setupCode.FindStringSubmatch(text)
		if code == nil || len(fingerprint) != 2*sha256.Size {
			return fmt.Errorf("code %v, fingerprint %q", code, fingerprint)
		}
		p.code = code[1]
		return nil
	})
	p.client = &http.Client{Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if got := fmt.Sprintf("%X", sha256.Sum256(s.PeerCertificates[0].Raw)); got != fingerprint {
				return fmt.Errorf("certificate %s, the console shows %s", got, fingerprint)
			}
			return nil
		},
	}}}
	return p
}

// postSettings posts the access code and the settings to a path of the setup page, and returns the
// response body. If found is set, the machine is to create a new cluster instead of joining one.
func (p *setupPage) postSettings(
	ctx context.Context, path string, found bool, settings map[string]string,
) (string, error) {
	body, err := json.Marshal(map[string]any{"code": p.code, "found": found, "settings": settings})
	if err != nil {
		return "", err
	}
	return sendHTTPRequest(ctx, p.client, http.MethodPost, p.url+path, nil, string(body))
}

// extractZip writes every file of the zip archive in raw directly into dir, without its
// subdirectories.
func extractZip(t *testing.T, raw, dir string) {
	t.Helper()
	z, err := zip.NewReader(strings.NewReader(raw), int64(len(raw)))
	must.NoError(t, err)
	for _, f := range z.File {
		data, err := fs.ReadFile(z, f.Name)
		must.NoError(t, err)
		must.WriteFile(t, filepath.Join(dir, filepath.Base(f.Name)), data)
	}
}

// receiveUDPUntil returns the payloads that the machine sends to a UDP port of the test, up to and
// including the first one that contains text.
func (w *rawLink) receiveUDPUntil(t *testing.T, port uint16, text string) (payloads []string) {
	t.Helper()
	for frame := range w.receiveFrames(t, bootTimeout) {
		if frame[23] == udp && bytes.Equal(frame[30:34], ownIP.AsSlice()) &&
			binary.BigEndian.Uint16(frame[36:]) == port {
			payloads = append(payloads, string(frame[42:]))
			if bytes.Contains(frame[42:], []byte(text)) {
				return payloads
			}
		}
	}
	t.Fatalf("%q does not come, only %d other datagrams", text, len(payloads))
	return nil
}

// TestSetupPage boots an unconfigured machine, and sets it up as a witness using only the
// information on its console.
func TestSetupPage(t *testing.T) {
	requireFullRun(t, true, "the quick run has one start of a machine; -full has all")
	disk, _ := flashDisk(t, newAppliance(t, "v9.1.0"))
	began := time.Now()
	m := startVM(t, disk, guestIP, "-no-reboot")
	ctx, cancel := context.WithTimeout(t.Context(), 2*bootTimeout)
	defer cancel()
	p := m.openSetupPage()
	t.Logf("the setup page was available %.1f s after power-on", time.Since(began).Seconds())

	// A request to join an unreachable cluster under another address must change nothing.
	ca, err := pki.NewCA("other", time.Hour, time.Now())
	must.NoError(t, err)
	token, err := pki.NewJoinToken(ca.Cert, []string{"https://10.0.2.200:8080"})
	must.NoError(t, err)
	_, err = p.postSettings(ctx, "/take", false, map[string]string{
		"join":    token.String(),
		"name":    "w7",
		"address": "10.0.2.77/24",
	})
	if err == nil || !strings.Contains(err.Error(), "no witness is reachable") {
		t.Fatalf("got %v for a token without a reachable witness, want an error that reports this", err)
	}
	if now, err := p.postSettings(ctx, "/open", false, nil); err != nil || strings.Contains(now, "w7") {
		t.Fatalf("after a refusal: %s, %v", now, err)
	}

	first := map[string]string{"name": "w1", "site": "north", "syslog": "udp " + ownIP.String()}
	file, err := p.postSettings(ctx, "/identity", true, first)
	must.NoError(t, err)
	client := t.TempDir()
	extractZip(t, file, client)
	if answer, err := p.postSettings(ctx, "/take", true, first); err != nil || !strings.Contains(answer, "w1") {
		t.Fatalf("%s, %v", answer, err)
	}
	lines := m.link.receiveUDPUntil(t, 514, "this witness is now the Raft leader")
	if !strings.Contains(lines[0], " w1 kernel - - - Linux version ") {
		t.Errorf("the syslog server received %d lines, but the first is not the kernel version: %s",
			len(lines), lines[0])
	}
	m.waitForConsole("state: leading")
	clientTLS := loadAdminTLS(t, client)
	mustPoll(t, time.Minute, "the status of the new cluster", func(ctx context.Context) error {
		status, err := m.callAPI(ctx, clientTLS, "GET", "/v1/status", "")
		if err == nil && !strings.Contains(status, `"w1"`) {
			err = fmt.Errorf("the status is %s", status)
		}
		return err
	})
	if page, err := p.postSettings(ctx, "/open", false, nil); err == nil {
		t.Errorf("the setup page is still served, want it closed: %s", page)
	}
}
