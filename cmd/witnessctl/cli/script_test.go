package cli

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate/quorate/internal/pki"
)

// TestMain is witnessctl too, when a script calls it so. That ends its errors with its exit code.
func TestMain(m *testing.M) {
	testscript.Main(awayFromHome{m}, map[string]func(){Name: func() {
		if code := Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr); code != ExitOK {
			fmt.Fprintf(os.Stderr, "[exit %d]\n", code)
			os.Exit(code)
		}
	}})
}

// awayFromHome runs the tests without the configuration and the time zone of whoever runs them.
type awayFromHome struct{ *testing.M }

func (m awayFromHome) Run() int {
	time.Local = time.UTC
	home, err := os.MkdirTemp("", "home")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(home)
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME"} {
		_ = os.Setenv(name, home)
	}
	return m.M.Run()
}

// TestScripts has the commands that work on files and ask no witness, each script in a folder of its own.
// Those that ask one are in TestTranscripts.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{Dir: "testdata/script", Cmds: map[string]func(*testscript.TestScript, bool, []string){
		// mode OCTAL FILE...
		"mode": func(ts *testscript.TestScript, _ bool, args []string) {
			for _, file := range args[1:] {
				info, err := os.Stat(ts.MkAbs(file))
				if ts.Check(err); fmt.Sprintf("%o", info.Mode().Perm()) != args[0] {
					ts.Fatalf("%s has mode %o", file, info.Mode().Perm())
				}
			}
		},
		// request FILE CLUSTER [forged] writes what corosync-qdevice-net-certutil -r does, with a new key.
		"request": func(ts *testscript.TestScript, _ bool, args []string) {
			key, err := rsa.GenerateKey(rand.Reader, 2048)
			ts.Check(err)
			der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: args[1]}}, key)
			if ts.Check(err); len(args) > 2 {
				der[len(der)-1] ^= 1
			}
			ts.Check(os.WriteFile(ts.MkAbs(args[0]), der, 0o644))
		},
		// leaf DER-FILE AUTHORITY NAME
		"leaf": func(ts *testscript.TestScript, _ bool, args []string) {
			leaf, err := x509.ParseCertificate([]byte(ts.ReadFile(args[0])))
			ts.Check(err)
			ca, err := pki.ParseCerts([]byte(ts.ReadFile(args[1])))
			ts.Check(err)
			if ts.Check(leaf.CheckSignatureFrom(ca[0])); leaf.Subject.CommonName != args[2] || leaf.IsCA {
				ts.Fatalf("it is for %v, an authority: %t", leaf.Subject, leaf.IsCA)
			}
		},
	}})
}
