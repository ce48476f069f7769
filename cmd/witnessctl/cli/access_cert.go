package cli

import (
	"context"
	"crypto"
	"crypto/x509"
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
		use: "cert", short: "Certificates of clients, and when all of them end",
		example: "  witnessctl cert list\n  witnessctl cert issue patroni",
		sub: []command{
			{
				use: "issue NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.issueCert, short: "Make a certificate for a person or a program",
				long: `issue makes a key here, has the witnesses sign a certificate for it, and writes
both with the authority's certificate: NAME.key, NAME.pem, ca.pem. NAME is the
principal as which its owner is known. With --out it writes a client.yaml, too, so
that QUORATE_CONFIG is all that witnessctl needs.`,
				example: "  witnessctl cert issue patroni\n  witnessctl cert issue ann --ttl 90d --out ann",
			},
			{
				use: "list", aliases: []string{"status"}, run: a.listCerts, short: "All certificates, and when they end",
				long: `list shows the certificates that the witnesses use, and those that they have signed,
the next one to end first. A witness renews its own when two thirds of its life are
over; whoever has another one is warned 30, 14 and 7 days before the end.`,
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
	ttl := lifetime(pki.ClientLife)
	var out string

	c.Flags().Var(&ttl, "ttl", "how long it is good for, such as 90d or 12h")
	c.Flags().StringVar(&out, "out", ".", "folder for the files")
	return func(ctx context.Context, args []string) error {
		name := args[0]
		if err := pki.CheckName("name", name); err != nil {
			return err
		}
		key, body, err := a.signed(ctx, api.CertOrder{Name: name, TTL: time.Duration(ttl).Seconds(), By: a.by})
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
			fmt.Fprintf(w, "%s and %s are for %q until %s; %s is the authority of the witnesses.\n", made.Cert, made.Key, name, made.Until.Local().Format(time.DateOnly), made.CA)
		})
	}
}

// signed makes a key here, and has the witnesses sign the certificate that is ordered for it.
func (a *app) signed(ctx context.Context, order api.CertOrder) (crypto.Signer, *api.CertAnswer, error) {
	key, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	request, err := pki.NewRequest(key)
	if err != nil {
		return nil, nil, err
	}
	order.Request = string(request)
	var body api.CertAnswer
	return key, &body, a.send(ctx, post("/v1/certificates", order), &body)
}

// certificates reads what the witnesses have signed, and their authority.
func certificates(signed, authority string) (cert, ca *x509.Certificate, err error) {
	certs, err := pki.ParseCerts([]byte(signed + authority))
	if err != nil || len(certs) != 2 {
		return nil, nil, fmt.Errorf("the answer has no certificate: %w", err)
	}
	return certs[0], certs[1], nil
}

func (a *app) listCerts(ctx context.Context, _ []string) error {
	var body api.CertsBody
	if err := a.get(ctx, "/v1/certificates", nil, &body); err != nil {
		return err
	}
	slices.SortStableFunc(body.Certificates, func(x, y *api.Certificate) int { return x.Until.Compare(y.Until) })
	return a.print(body, func(w io.Writer) {
		readOnlyNote(w, &body.Meta)
		t := &table{head: []string{"Kind", "Name", "Owner", "Ends", "Left", "By", "Serial"}}
		for _, c := range body.Certificates {
			t.add(c.Kind, c.Name, dash(body.Standing[c.Serial]), when(c.Until), left(time.Until(c.Until)), dash(c.By), c.Serial)
		}
		t.write(w)
		writeEntrants(w, body.Entrants)
	})
}

// left words the rest of a life.
func left(d time.Duration) string {
	switch {
	case d <= 0:
		return "ended"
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
		err = fmt.Errorf("%s is no time to live", text)
	}
	*d = lifetime(v)
	return err
}

// Type implements pflag.Value.
func (d *lifetime) Type() string { return "time" }
