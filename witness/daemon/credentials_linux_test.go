package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/doctor"
)

// Every credential is listed before it is first used. A secret file that other users can read is
// reported, but does not stop the witness.
func TestCredentialsAreListed(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("QUORATE_CONFIG", "")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	ctl := func(line string) string { return runWitnessctl(t.Context(), "", line) }
	want := func(text string, rows ...string) {
		t.Helper()
		for _, row := range rows {
			if !regexp.MustCompile(row).MatchString(text) {
				t.Errorf("no %q in\n%s", row, text)
			}
		}
	}
	api := ports.Addr(t)
	ip, _, _ := strings.Cut(api, ":")
	t.Log(ctl("init --name w1 --dir etc --address " + ip))
	t.Setenv("QUORATE_SERVER", "https://"+api)
	config := fmt.Sprintf("name: w1\ndata_dir: data\npeers: {w1: %[1]q}\npeer: {listen: %[1]q}\nhttp: {listen: %q}\n",
		ports.Addr(t), api)
	cfg, err := loadConfigTextIn(t, "etc", config)
	if err = errors.Join(err, os.Chmod("etc/witnessd.yaml", 0o644)); err != nil ||
		len(doctor.CheckSecretPermissions(cfg.secretFiles())) > 0 {
		t.Fatalf("a configuration without a secret may be read by all: %v", err)
	}
	cfg, err = loadConfigTextIn(t, "etc",
		config+"dns: {update: {keys: [{name: dhcp, algorithm: hmac-sha256, secret: "+tsigSecret+"}]}}")
	log, lerr := os.Create("log")
	if err = errors.Join(err, lerr, os.Chmod("etc/identity/node.key", 0o640)); err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s, stop := startWitness(t, cfg, escape.NewLogger(log, 0, false))
	defer stop()
	logged, _ := os.ReadFile("log")
	want(string(logged), `ERROR.*can read the secret in .*witnessd.yaml.*chmod`,
		`ERROR.*can read the secret in .*node.key`)
	want(runDoctor(t, "etc/witnessd.yaml"), "secret-permissions secret-permissions")

	waitFor(t, "the authority is in the state", func() bool {
		_, err := os.Stat("etc/identity/ca.key")
		return err != nil && s.node.State().HasPrincipals()
	})
	var invited struct{ Token string }
	_ = json.Unmarshal([]byte(ctl("witness invite -o json")), &invited)
	for _, line := range []string{
		"join " + invited.Token + " --name w2 --dir etc2 --address 127.0.0.2",
		"witness invite",
		"cert issue eve --out eve",
		"cert issue bob --out bob",
		"access grant bob viewer --reason r",
		"access token create bob",
		"access break-glass create --count 2",
	} {
		t.Log(ctl(line))
	}
	pendingWitnesses := []string{`w2 +\| certificate`, `\(any name\) +\| invitation`}
	want(ctl("witness list"), pendingWitnesses...)
	want(ctl("cert list"), append(pendingWitnesses, `principal +\| admin`, `w1 .*has connected`,
		`w2 .*not connected yet`, `bob .*not connected yet`, `eve .*not configured`)...)
	want(ctl("access review"), append(pendingWitnesses,
		`bob .*token \w+ was never used.*certificate.*not connected yet`, `eve .*not configured`,
		`dhcp +\| DNS key.*w1`, `break-glass +\| 2 codes`)...)
	t.Log(ctl("witness remove w2 --reason r"))
	want(ctl("cert list"), `w2 .*removed`)
}
