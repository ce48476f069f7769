package cli

import (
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
				use:     "issue NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.issueCert,
				short:   "Issue a client certificate for a user or a service account",
				long: `Generates a private key on this machine and has the witnesses sign a certificate for it.
NAME is the user or service account that the certificate authenticates. The command writes
NAME.key, NAME.pem and the CA certificate ca.pem.

With --out, the command also writes the client configuration file client.yaml. To use
the certificate with witnessctl, set the environment variable QUORATE_CONFIG to the path
of that file.`,
				example: "  witnessctl cert issue patroni\n  witnessctl cert issue ann --ttl 90d --out ann",
			},
			{
				use:     "list",
				aliases: []string{"status"},
				run:     a.listCerts,
				short:   "List all certificates and their expiry dates",
				long: `Lists the certificates that the witnesses use and those that they have issued, in the
order in which they expire. A witness renews its own certificate when two thirds of the
certificate's lifetime have passed. For other certificates, the witnesses warn 30, 14 and 7
days before expiry.`,
				example: "  witnessctl cert list\n  witnessctl cert status -o json",
			},
		},
	}
}

// issuedCertReport is the output of `cert issue`. It has the paths of the written files and the
// expiry time.
type issuedCertReport struct {
	Name  string    `json:"name"`
	CA    string    `json:"ca"`
	Cert  string    `json:"cert"`
	Key   string    `json:"key"`
	Until time.Time `json:"until"`
}

// issueCert defines the flags of `cert issue` and returns its action, which gets a client
// certificate from the witnesses and writes it to a directory with its key and the CA certificate.
func (a *app) issueCert(c *cobra.Command) action {
	ttl := lifetimeFlag(pki.ClientCertLifetime)
	var outDir string

	c.Flags().Var(&ttl, "ttl", "lifetime of the certificate, such as 90d or 12h")
	c.Flags().StringVar(&outDir, "out", ".", "directory to write the files to")
	return func(ctx context.Context, args []string) error {
		name := args[0]
		if err := pki.CheckName("name", name); err != nil {
			return err
		}
		key, body, err := a.requestCertificate(ctx, api.CertRequest{
			Name: name,
			TTL:  time.Duration(ttl).Seconds(),
			By:   a.by,
		})
		if err != nil {
			return err
		}
		cert, ca, err := parseCertAndCA(body.Cert, body.CA)
		if err != nil {
			return err
		}
		files := clientFiles(outDir, name)
		if err := pki.WriteIdentity(files, ca, cert, key); err != nil {
			return err
		}
		if outDir != "." {
			config := clientConfig{Servers: body.Servers, CA: files.CA, Cert: files.Cert, Key: files.Key}
			if err := config.save(filepath.Join(outDir, clientFile)); err != nil {
				return err
			}
		}
		report := issuedCertReport{name, files.CA, files.Cert, files.Key, cert.NotAfter}
		return a.print(report, func(w io.Writer) {
			fmt.Fprintf(w,
				"Wrote the certificate for %q, valid until %s.\n  Certificate: %s\n  Key: %s\n  CA certificate: %s\n",
				name, report.Until.Local().Format(time.DateOnly), report.Cert, report.Key, report.CA)
		})
	}
}

// requestCertificate generates a private key on this machine and asks the witnesses to sign a
// certificate for it. Only the certificate signing request (CSR) is sent, never the key.
func (a *app) requestCertificate(
	ctx context.Context, certRequest api.CertRequest,
) (crypto.Signer, *api.CertResponse, error) {
	key, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	csr, err := pki.NewCSR(key)
	if err != nil {
		return nil, nil, err
	}
	certRequest.CSR = string(csr)
	var body api.CertResponse
	return key, &body, a.send(ctx, postCall("/v1/certificates", certRequest), &body)
}

// parseCertAndCA parses the PEM-encoded certificate that the witnesses have issued, and the
// certificate of their CA.
func parseCertAndCA(certPEM, caPEM string) (cert, ca *x509.Certificate, err error) {
	certs, err := pki.ParseCerts([]byte(certPEM + caPEM))
	if err == nil && len(certs) != 2 {
		err = errors.New("expected one new certificate and one CA certificate")
	}
	if err != nil {
		return nil, nil, fmt.Errorf(
			"the certificate request failed. The witness's response contains no valid certificate: %w", err,
		)
	}
	return certs[0], certs[1], nil
}

// listCerts runs `cert list`, which prints all certificates in the order in which they expire.
func (a *app) listCerts(ctx context.Context, _ []string) error {
	var body api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &body); err != nil {
		return err
	}
	slices.SortStableFunc(body.Certificates, func(x, y *api.Certificate) int { return x.NotAfter.Compare(y.NotAfter) })
	return a.print(body, func(w io.Writer) {
		writeReadOnlyNote(w, &body.Meta)
		t := &table{head: []string{"Kind", "Name", "Owner status", "Expires", "Time left", "Issued by", "Serial"}}
		for _, c := range body.Certificates {
			ownerStatus := orDash(body.OwnerStatus[c.Serial])
			timeLeft := formatTimeLeft(time.Until(c.NotAfter))
			t.add(c.Kind, c.Name, ownerStatus, formatTime(c.NotAfter), timeLeft, orDash(c.By), c.Serial)
		}
		t.write(w)
		writePendingWitnesses(w, body.PendingWitnesses)
	})
}

// formatTimeLeft formats the time until a certificate expires. From 48 hours on, it counts whole
// days.
func formatTimeLeft(d time.Duration) string {
	switch {
	case d <= 0:
		return "expired"
	case d < 48*time.Hour:
		return d.Round(time.Minute).String()
	}
	return formatCount(int(d.Hours()/24), "day")
}

// lifetimeFlag is a flag value for a positive duration. It accepts the syntax of
// time.ParseDuration, and also a number of days such as "90d".
type lifetimeFlag time.Duration

// String implements pflag.Value.
func (d *lifetimeFlag) String() string {
	if n := time.Duration(*d); n != 0 && n%(24*time.Hour) == 0 {
		return fmt.Sprintf("%dd", n/(24*time.Hour))
	}
	return time.Duration(*d).String()
}

// Set implements pflag.Value.
func (d *lifetimeFlag) Set(text string) error {
	var dayCount int
	scanned, err := fmt.Sscanf(text, "%dd", &dayCount)
	isDays := err == nil && scanned == 1 && fmt.Sprintf("%dd", dayCount) == text
	if isDays && dayCount > 0 && dayCount < 40000 {
		*d = lifetimeFlag(dayCount) * lifetimeFlag(24*time.Hour)
		return nil
	}
	v, err := time.ParseDuration(text)
	if err == nil && v <= 0 {
		err = fmt.Errorf("the lifetime must be positive, but is %s", text)
	}
	*d = lifetimeFlag(v)
	return err
}

// Type implements pflag.Value.
func (d *lifetimeFlag) Type() string { return "time" }
