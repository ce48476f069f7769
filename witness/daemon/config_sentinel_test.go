package daemon

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestSentinelErrorsAreReportedTogether(t *testing.T) {
	_, err := loadConfigTextIn(t, t.TempDir(), minimalConfig+`
plaintext_ports: [peer, http, sentinel]
sentinel: {listen: ":26379", advertise: "0.0.0.0:26379", user: app, max_connections: -1, tls: {cert: no.pem}}
`)
	wantErrorContaining(t, err, "sentinel.advertise:", "sentinel.user:", "sentinel.max_connections:",
		"sentinel.tls.cert, key:", "while `sentinel.tls` is set")

	_, err = loadConfigTextIn(t, t.TempDir(), minimalConfig+`
plaintext_ports: [peer, http]
sentinel: {listen: ":26379", password_file: missing}
`)
	wantErrorContaining(t, err, "sentinel.listen: this port requires TLS", "sentinel.password_file:")
}

func TestSentinelPasswordAndWildcardAddress(t *testing.T) {
	dir := t.TempDir()
	must.WriteFile(t, filepath.Join(dir, "password"), "secret\n")
	cfg := must.Get(loadConfigTextIn(t, dir, minimalConfig+`
plaintext_ports: [peer, http, sentinel]
sentinel: {listen: "0.0.0.0:26379", password_file: password}
`))(t)
	must.Equal(t, cfg.Sentinel.Advertise, "10.0.0.1:26379")
	must.Equal(t, cfg.Sentinel.password, "secret")
	must.Equal(t, slices.Contains(cfg.secretFiles(), filepath.Join(dir, "password")), true)
	must.Equal(t, cfg.sharedSettings()["sentinel.password_file"], "on")
}
