package cli

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/api"
)

func (a *app) certCommand() command {
	return command{
		use: "cert", short: "Issue client certificates and check when certificates expire",
		example: "  witnessctl cert list\n  witnessctl cert issue patroni",
		sub: []command{
			{
				use: "issue NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.issueCert, short: "Issue a client certificate for a user or a service account",
				long: `Generates a private key on this machine and has the witnesses sign a certificate for
it. NAME is the principal that the certificate authenticates. The command writes
NAME.key, NAME.pem and the CA certificate ca.pem.

With --out, it also writes client.yaml. Set QUORATE_CONFIG to that file to use the
certificate with witnessctl.`,
				example: "  witnessctl cert issue patroni\n  witnessctl cert issue ann --ttl 90d --out ann",
			},
			{
				use: "list", aliases: []string{"status"}, run: a.listCerts, short: "List all certificates and their expiry dates",
				long: `Lists the certificates that the witnesses use and those that they have issued, in the
order in which they expire. A witness renews its own certificate after two thirds of
its lifetime. For other certificates, the witnesses warn 30, 14 and 7 days before
expiry.`,
				example: "  witnessctl cert list\n  witnessctl cert status -o json",
			},
		},
	}
}

// issued is what `cert issue` has written.
type issued struct {
	Name  string    `json:"name"`
	CA    string    `json:"ca"`
	Cert  string    `json:"cert"`
	Key   string    `json:"key"`
	Until time.Time `json:"until"`
}

func (a *app) issueCert(c *cobra.Command) action {
	ttl := lifetime(pki.ClientCertLifetime)
	var out string

	c.Flags().Var(&ttl, "ttl", "lifetime of the certificate, such as 90d or 12h")
	c.Flags().StringVar(&out, "out", ".", "directory to write the files to")
	return func(ctx context.Context, args []string) error {
		name := args[0]
		if err := pki.CheckName("name", name); err != nil {
			return err
		}
		key, body, err := a.signed(ctx, api.CertRequest{Name: name, TTL: time.Duration(ttl).Seconds(), By: a.by})
		if err != nil {
			return err
		}
		cert, ca, err := certificates(body.Cert, body.CA)
		if err != nil {
			return err
		}
		files := clientFiles(out, name)
		if err := pki.WriteIdentity(files, ca, cert, key); err != nil {
			return err
		}
		if out != "." {
			if err := (clientConfig{Servers: body.Servers, CA: files.CA, Cert: files.Cert, Key: files.Key}).save(filepath.Join(out, clientFile)); err != nil {
				return err
			}
		}
		made := issued{name, files.CA, files.Cert, files.Key, cert.NotAfter}
		return a.print(made, func(w io.Writer) {
			fmt.Fprintf(w, "Wrote the certificate %s and the key %s for %q, valid until %s. The CA certificate is %s.\n", made.Cert, made.Key, name, made.Until.Local().Format(time.DateOnly), made.CA)
		})
	}
}

// signed makes a key here, and has the witnesses sign the certificate that is ordered for it.
func (a *app) signed(ctx context.Context, order api.CertRequest) (crypto.Signer, *api.CertResponse, error) {
	key, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		return nil, nil, err
	}
	order.CSR = string(request)
	var body api.CertResponse
	return key, &body, a.send(ctx, post("/v1/certificates", order), &body)
}

// certificates reads what the witnesses have signed, and their authority.
func certificates(signed, authority string) (cert, ca *x509.Certificate, err error) {
	certs, err := pki.ParseCerts([]byte(signed + authority))
	if err != nil || len(certs) != 2 {
		err = cmp.Or(err, errors.New("expected one new certificate and one CA certificate"))
		return nil, nil, fmt.Errorf("the certificate request failed, because the witness's response contains no valid certificate: %w", err)
	}
	return certs[0], certs[1], nil
}

func (a *app) listCerts(ctx context.Context, _ []string) error {
	var body api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &body); err != nil {
		return err
	}
	slices.SortStableFunc(body.Certificates, func(x, y *api.Certificate) int { return x.NotAfter.Compare(y.NotAfter) })
	return a.print(body, func(w io.Writer) {
		readOnlyNote(w, &body.Meta)
		t := &table{head: []string{"Kind", "Name", "Owner status", "Expires", "Time left", "Issued by", "Serial"}}
		for _, c := range body.Certificates {
			t.add(c.Kind, c.Name, dash(body.OwnerStatus[c.Serial]), when(c.NotAfter), left(time.Until(c.NotAfter)), dash(c.By), c.Serial)
		}
		t.write(w)
		writeEntrants(w, body.PendingWitnesses)
	})
}

// left words the rest of a life.
func left(d time.Duration) string {
	switch {
	case d <= 0:
		return "expired"
	case d < 48*time.Hour:
		return d.Round(time.Minute).String()
	}
	return count(int(d.Hours()/24), "day")
}

// lifetime is a duration that knows days.
type lifetime time.Duration

// String implements pflag.Value.
func (d *lifetime) String() string {
	if n := time.Duration(*d); n != 0 && n%(24*time.Hour) == 0 {
		return fmt.Sprintf("%dd", n/(24*time.Hour))
	}
	return time.Duration(*d).String()
}

// Set implements pflag.Value.
func (d *lifetime) Set(text string) error {
	var n int
	if rest, err := fmt.Sscanf(text, "%dd", &n); err == nil && rest == 1 && fmt.Sprintf("%dd", n) == text && n > 0 && n < 40000 {
		*d = lifetime(n) * lifetime(24*time.Hour)
		return nil
	}
	v, err := time.ParseDuration(text)
	if err == nil && v <= 0 {
		err = fmt.Errorf("the lifetime must be positive, but is %s", text)
	}
	*d = lifetime(v)
	return err
}

// Type implements pflag.Value.
func (d *lifetime) Type() string { return "time" }
