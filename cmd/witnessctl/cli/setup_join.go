package cli

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/membership/enroll"
)

// joinReport is the output of `witnessctl join`.
type joinReport struct {
	*witnessSetup
	// Client is the path of the client.yaml that was written, if any.
	Client string `json:"client,omitempty"`
	// Witnesses lists all witnesses if the new one is already a voter.
	Witnesses []string `json:"witnesses,omitempty"`
}

func (a *app) joinCommand() command {
	return command{
		use:   "join TOKEN --name NAME --address ADDRESS",
		args:  cobra.ExactArgs(1),
		flags: a.runJoin,
		short: "Set up this machine as an additional witness and start it",
		long: `Gets a certificate from the witness cluster, and writes the configuration of the new
witness. TOKEN is the invitation token that "witnessctl witness invite" prints. The new
witness's private key is generated on this machine and never leaves it. The command
verifies the identity of the witness cluster before sending the token.

With systemd, the command enables and starts the witness, and waits until it is a voting
member of the witness cluster. You must start witnessd yourself if the machine has no
systemd, or if you pass --no-start or a non-default --dir. Once it is running, the new
witness joins automatically. It can vote after it has copied the Raft log.

After the join, witnessctl on this machine authenticates with the new witness's
certificate. This certificate gives you read access and lets you remove this witness from
the witness cluster. For any other change, use your own token or certificate. An admin can
issue a certificate with
` + "`witnessctl cert issue NAME --out NAME`" + `.

Exit code 2 means that retrying will not help. The token may be invalid, expired, already
used or from another witness cluster. Another possible cause is that an existing witness
already has the same name or address.`,
		example: "  witnessctl join qj1.kWbZ --name w2 --address 10.0.2.11 --site south",
	}
}

// runJoin defines the flags of `witnessctl join` and returns its action, which sets this machine up
// as an additional witness. With systemd, the action also starts the witness and waits until it is
// a voter.
func (a *app) runJoin(c *cobra.Command) action {
	s := &setupOptions{}
	s.addFlags(a, c)
	w := &s.witnessSetup
	return func(ctx context.Context, args []string) error {
		w.useSystemd = s.shouldStartService()
		servers, err := w.joinCluster(ctx, args[0])
		if err != nil {
			return err
		}
		report := joinReport{witnessSetup: w}
		client, path, err := w.writeClientConfig(servers)
		report.Client = path
		if err != nil {
			a.printProgress(
				"warning: the witness is set up, but witnessctl could not be configured on this machine. Cause: %v",
				err,
			)
		}
		if w.useSystemd {
			var body adminapi.WitnessesBody
			isVoter := a.newVoterCheck(w.Name, &body)
			if err := a.startWitnessAndWait(ctx, w, s.wait, client, "is a voter", isVoter); err != nil {
				return err
			}
			report.Witnesses = mapSlice(body.Witnesses, func(m adminapi.WitnessInfo) string { return m.Name })
		}
		return a.print(report, func(out io.Writer) { report.writeNextSteps(out) })
	}
}

// writeNextSteps prints the state of the new witness and what the operator must do next.
func (j *joinReport) writeNextSteps(out io.Writer) {
	if j.useSystemd {
		fmt.Fprintf(out, "Witness %s is now a voter in witness cluster %s.\nThe witnesses are %s.\n",
			j.Name, j.cluster, strings.Join(j.Witnesses, ", "))
	} else {
		fmt.Fprintf(out,
			"Witness %s is set up in %s for witness cluster %s.\nStart it with:\n\n  witnessd --config %s\n\n"+
				"The other witnesses then add it automatically. Check the progress with `witnessctl status`.\n",
			j.Name, j.Dir, j.cluster, filepath.Join(j.Dir, daemonFile))
	}
	if j.Client != "" {
		fmt.Fprintf(out, "On this machine, you are now authenticated with the witness's certificate.\n"+
			"That certificate lets you run read-only commands and remove this witness.\n"+
			"For anything else, use your own certificate or token.\nThe client configuration is in %s.\n", j.Client)
	}
}

// joinCluster exchanges an invitation token for a certificate, and writes the certificate and
// witnessd.yaml. It returns the URLs of the existing witnesses.
func (w *witnessSetup) joinCluster(ctx context.Context, tokenText string) ([]string, error) {
	token, err := pki.ParseJoinToken(tokenText)
	if err != nil {
		err = &exitError{ExitRefused, err}
	} else {
		err = token.CheckClock(time.Now())
	}
	if w.Name == "" || w.Address == "" {
		err = errors.Join(err,
			errors.New("--name and --address are required. They set the name and the address of this witness"))
	}
	if err = errors.Join(err, w.checkCanSetUp()); err != nil {
		return nil, err
	}
	key, err := w.loadOrCreateKey()
	if err != nil {
		return nil, err
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		return nil, err
	}
	got, err := requestJoin(ctx, token, enroll.JoinRequest{
		Secret:  token.SecretText(),
		Name:    w.Name,
		Address: w.Address,
		Peer:    net.JoinHostPort(w.Address, peerPort),
		CSR:     string(request),
	})
	if err != nil {
		return nil, err
	}
	w.cluster = got.Cluster
	cert, ca, err := parseCertAndCA(got.Cert, got.CA)
	if err != nil {
		return nil, err
	}
	if err := w.writeIdentity(ca, keyPair{cert, key}, got.GossipKey); err != nil {
		return nil, err
	}
	// The configuration is written last, because it marks the machine as a witness. A witness that
	// has a configuration but no certificate could never start.
	return got.Servers, w.writeConfig()
}

// loadOrCreateKey returns the private key of this witness, and generates it if necessary. A new key
// is saved before it is used, so that the request can be repeated with the same key if the response
// is lost.
func (w *witnessSetup) loadOrCreateKey() (crypto.Signer, error) {
	path := pki.NodeFiles(w.identityDir()).Key
	if raw, err := os.ReadFile(path); err == nil {
		return pki.ParseKey(raw)
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	text, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	if err := w.createDirs(); err != nil {
		return nil, err
	}
	return key, pki.ReplaceFile(path, text, 0o600)
}

// requestJoin sends the join request to each witness in the token until one accepts or refuses it.
//
// The request contains the token's secret, so it is sent only over TLS, and only to a server whose
// CA has the fingerprint in the token. The exit code is ExitRefused if a retry cannot help.
func requestJoin(ctx context.Context, token *pki.JoinToken, request enroll.JoinRequest) (*enroll.JoinResult, error) {
	raw, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	var failures []error
	code, untrusted := ExitError, 0
	for _, server := range token.Servers {
		var ca *x509.Certificate
		pinned := pki.PinnedTLSConfig(token.CAFingerprint, func(c *x509.Certificate) { ca = c })
		if !strings.HasPrefix(server, "https://") {
			failures = append(failures, fmt.Errorf("%s was skipped, because it does not use HTTPS. "+
				"The token must not be sent without TLS", server))
			untrusted++
			continue
		}
		got, err := sendJoin(ctx, pinned, server, raw)
		var refused *api.Error
		switch {
		case err == nil && got.CA != string(pki.EncodeCert(ca.Raw)):
			return nil, &exitError{
				ExitRefused,
				fmt.Errorf("cannot join through %s, because that server cannot be trusted. Its CA certificate does "+
					"not match the invitation token. Check that this address belongs to the witness cluster that "+
					"issued the token", server),
			}
		case err == nil:
			return got, nil
		case errors.Is(err, pki.ErrCAMismatch):
			untrusted++
		case !errors.As(err, &refused):
		case refused.Code == api.CodeRefused:
			return nil, refused
		case refused.Code == api.CodeInvalid:
			return nil, &exitError{ExitRefused, errors.New(refused.Error())}
		case refused.Code == api.CodeNoQuorum:
			code = ExitNoQuorum
		}
		failures = append(failures, fmt.Errorf("the request to %s failed: %w", server, unwrapURLError(err)))
	}
	// A single mismatch is not final, because another machine may have taken over the address of a
	// witness that is down.
	if untrusted > len(token.Servers)/2 {
		code = ExitRefused
	}
	return nil, &exitError{
		code,
		errors.New("cannot join, because no witness accepted the request:\n  " + errors.Join(failures...).Error()),
	}
}

// sendJoin posts a join request to one witness, with a TLS configuration that is pinned to the CA
// in the token.
func sendJoin(ctx context.Context, pinned *tls.Config, server string, body []byte) (*enroll.JoinResult, error) {
	witness, err := client.New([]string{server}, client.Identity{}, client.Options{TLS: pinned})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	res, err := witness.Send(ctx, server, client.Request{Method: http.MethodPost, Path: "/v1/join", Body: body})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if err := client.CheckResponse(res); err != nil {
		return nil, err
	}
	raw, readErr := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	out := new(enroll.JoinResult)
	decodeErr := decodeResponse(raw, out)
	if readErr != nil {
		return out, readErr
	}
	return out, decodeErr
}
