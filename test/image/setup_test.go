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
	setupCode  = regexp.MustCompile(`Code: (\S+)`)
	setupPrint = regexp.MustCompile(`  ((?:[0-9A-F]{4} ){3}[0-9A-F]{4})`)
)

// page is a browser that has taken the certificate which the console shows.
type page struct {
	url, code string
	client    *http.Client
}

// readConsole finds the page as a technician does.
func (m *vm) readConsole() *page {
	m.t.Helper()
	m.says("https://" + m.address)
	p := &page{url: "https://" + m.address}
	var print string
	until(m.t, time.Minute, "a code and a fingerprint", func(context.Context) error {
		text := strings.Join(m.console(), "\n")
		text = text[strings.LastIndex(text, "Set up this witness"):]
		print = ""
		for _, part := range setupPrint.FindAllStringSubmatch(text, -1) {
			print += strings.ReplaceAll(part[1], " ", "")
		}
		code := setupCode.FindStringSubmatch(text)
		if code == nil || len(print) != 2*sha256.Size {
			return fmt.Errorf("code %v, fingerprint %q", code, print)
		}
		p.code = code[1]
		return nil
	})
	p.client = &http.Client{Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if got := fmt.Sprintf("%X", sha256.Sum256(s.PeerCertificates[0].Raw)); got != print {
				return fmt.Errorf("certificate %s, the console shows %s", got, print)
			}
			return nil
		},
	}}}
	return p
}

func (p *page) post(ctx context.Context, path string, found bool, settings map[string]string) (string, error) {
	body, err := json.Marshal(map[string]any{"code": p.code, "found": found, "settings": settings})
	if err != nil {
		return "", err
	}
	return request(ctx, p.client, http.MethodPost, p.url+path, nil, string(body))
}

func unpack(t *testing.T, raw, dir string) {
	t.Helper()
	z, err := zip.NewReader(strings.NewReader(raw), int64(len(raw)))
	must.NoError(t, err)
	for _, f := range z.File {
		data, err := fs.ReadFile(z, f.Name)
		must.NoError(t, err)
		must.WriteFile(t, filepath.Join(dir, filepath.Base(f.Name)), data)
	}
}

// hear returns what the machine sends to a UDP port of ours, up to the datagram with a
// text.
func (w *wire) hear(t *testing.T, port uint16, text string) (heard []string) {
	t.Helper()
	for f := range w.frames(t, bootBound) {
		if f[23] == udp && bytes.Equal(f[30:34], ownIP.AsSlice()) && binary.BigEndian.Uint16(f[36:]) == port {
			if heard = append(heard, string(f[42:])); bytes.Contains(f[42:], []byte(text)) {
				return heard
			}
		}
	}
	t.Fatalf("%q does not come, only %d other datagrams", text, len(heard))
	return nil
}

// TestSetupPage starts a machine that knows nothing, and makes it a witness with what
// its console shows.
func TestSetupPage(t *testing.T) {
	needFull(t, true, "the quick run has one start of a machine; -full has all")
	disk, _ := flash(t, appliance(t, "v9.1.0"))
	began := time.Now()
	m := start(t, disk, slirp, "-no-reboot")
	ctx, cancel := context.WithTimeout(t.Context(), 2*bootBound)
	defer cancel()
	p := m.readConsole()
	t.Logf("the page is there %.1f s after power-on", time.Since(began).Seconds())

	// A cluster that does not answer, and another address: nothing changes.
	ca, err := pki.NewCA("other", time.Hour, time.Now())
	must.NoError(t, err)
	token, err := pki.NewJoinToken(ca.Cert, []string{"https://10.0.2.200:8080"})
	must.NoError(t, err)
	_, err = p.post(ctx, "/take", false, map[string]string{"join": token.String(), "name": "w7", "address": "10.0.2.77/24"})
	if err == nil || !strings.Contains(err.Error(), "no witness is reachable") {
		t.Fatalf("a token of nobody: %v", err)
	}
	if now, err := p.post(ctx, "/open", false, nil); err != nil || strings.Contains(now, "w7") {
		t.Fatalf("after a refusal: %s, %v", now, err)
	}

	first := map[string]string{"name": "w1", "site": "north", "syslog": "udp " + ownIP.String()}
	file, err := p.post(ctx, "/identity", true, first)
	must.NoError(t, err)
	client := t.TempDir()
	unpack(t, file, client)
	if answer, err := p.post(ctx, "/take", true, first); err != nil || !strings.Contains(answer, "w1") {
		t.Fatalf("%s, %v", answer, err)
	}
	lines := m.wire.hear(t, 514, "this witness is now the Raft leader")
	if !strings.Contains(lines[0], " w1 kernel - - - Linux version ") {
		t.Errorf("the syslog server hears %d lines, and first: %s", len(lines), lines[0])
	}
	m.says("state: leading")
	who := identity(t, client)
	until(t, time.Minute, "the status of the new cluster", func(ctx context.Context) error {
		status, err := m.ask(ctx, who, "GET", "/v1/status", "")
		if err == nil && !strings.Contains(status, `"w1"`) {
			err = fmt.Errorf("it says %s", status)
		}
		return err
	})
	if page, err := p.post(ctx, "/open", false, nil); err == nil {
		t.Errorf("the page is still there: %s", page)
	}
}
