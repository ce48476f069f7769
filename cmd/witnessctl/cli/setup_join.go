package cli

import (
	"cmp"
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

// joined is what `witnessctl join` has made.
type joined struct {
	*newWitness
	Client    string   `json:"client,omitempty"`    // the configuration that it has left for witnessctl
	Witnesses []string `json:"witnesses,omitempty"` // the witnesses, if this one votes already
}

func (a *app) joinCommand() command {
	return command{
		use: "join TOKEN --name NAME --address ADDRESS", args: cobra.ExactArgs(1), flags: a.join, short: "Set up this machine as an additional witness and start it",
		long: `Uses an invitation token to get a certificate from the witness cluster, and writes the
configuration of the new witness. The private key is generated on this machine and never
leaves it. No secret is sent until the server has proven that it belongs to the witness
cluster that issued the token.

With systemd, the command enables and starts the witness, and waits until it is a voter.
You must start witnessd yourself if the machine has no systemd, or if you pass --no-start or
a non-default --dir. Once it is running, the new witness joins automatically. It becomes
a voter after it has copied the Raft log.

After the join, witnessctl on this machine authenticates with the new witness's
certificate. That identity has read access and can remove its own witness, but cannot make
other changes. To make changes, use your own token or certificate. An admin can issue a
certificate with
` + "`witnessctl cert issue NAME --out NAME`" + `.

Exit code 2 means that retrying will not help. The token may be invalid, expired, already
used or from another witness cluster. The witness's name or address may also be in use already.`,
		example: "  witnessctl join qj1.kWbZ --name w2 --address 10.0.2.11 --site south",
	}
}

func (a *app) join(c *cobra.Command) action {
	s := &setup{}
	s.flags(a, c)
	w := &s.newWitness
	return func(ctx context.Context, args []string) error {
		w.service = s.starts()
		servers, err := w.join(ctx, args[0])
		if err != nil {
			return err
		}
		made := joined{newWitness: w}
		client, path, err := w.leaveClient(servers)
		if made.Client = path; err != nil {
			a.say("warning: the witness is set up, but witnessctl could not be configured on this machine: %v", err) // the witness is set up all the same
		}
		if w.service {
			var body adminapi.WitnessesBody
			if err := a.begin(ctx, w, s.wait, client, "is a voter", a.votes(w.Name, &body)); err != nil {
				return err
			}
			made.Witnesses = each(body.Witnesses, func(m adminapi.WitnessInfo) string { return m.Name })
		}
		return a.print(made, func(out io.Writer) { made.next(out) })
	}
}

// next tells what there is now, and what to do.
func (j *joined) next(out io.Writer) {
	if j.service {
		fmt.Fprintf(out, "Witness %s is now a voter in witness cluster %s. The witnesses are %s.\n", j.Name, j.cluster, strings.Join(j.Witnesses, ", "))
	} else {
		fmt.Fprintf(out, "Witness %s is set up in %s for witness cluster %s. Start it with:\n\n  witnessd --config %s\n\n"+
			"The other witnesses then add it automatically. Check the progress with `witnessctl status`.\n",
			j.Name, j.Dir, j.cluster, filepath.Join(j.Dir, daemonFile))
	}
	if j.Client != "" {
		fmt.Fprintf(out, "witnessctl on this machine authenticates as the witness (%s). That allows read access, and removing this witness.\n"+
			"For other changes, use your own certificate or token.\n", j.Client)
	}
}

// join gets an identity with a token, and writes it with the configuration. It
// returns the URLs of the witnesses.
func (w *newWitness) join(ctx context.Context, text string) ([]string, error) {
	token, err := pki.ParseJoinToken(text)
	if err != nil {
		err = &exitError{ExitRefused, err}
	} else {
		err = token.CheckClock(time.Now())
	}
	if w.Name == "" || w.Address == "" {
		err = errors.Join(err, errors.New("--name and --address are required. They set the name and the address of this witness"))
	}
	if err = errors.Join(err, w.free()); err != nil {
		return nil, err
	}
	key, err := w.newKey()
	if err != nil {
		return nil, err
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		return nil, err
	}
	got, err := askToJoin(ctx, token, enroll.JoinRequest{
		Secret: token.SecretText(), Name: w.Name, Address: w.Address, Peer: net.JoinHostPort(w.Address, peerPort), CSR: string(request),
	})
	if err != nil {
		return nil, err
	}
	w.cluster = got.Cluster
	cert, ca, err := certificates(got.Cert, got.CA)
	if err != nil {
		return nil, err
	}
	if err := w.writeIdentity(ca, keyPair{cert, key}, got.GossipKey); err != nil {
		return nil, err
	}
	return got.Servers, w.writeConfig() // last: with it the machine is a witness
}

// newKey returns the key of this witness. It is written down before it is used:
// if the answer gets lost, the same key may ask again.
func (w *newWitness) newKey() (crypto.Signer, error) {
	path := pki.NodeFiles(w.identity()).Key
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
	if err := w.makeFolders(); err != nil {
		return nil, err
	}
	return key, pki.ReplaceFile(path, text, 0o600)
}

// askToJoin asks the witnesses that a token names, one after the other.
func askToJoin(ctx context.Context, token *pki.JoinToken, order enroll.JoinRequest) (*enroll.JoinResponse, error) {
	raw, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	var failures []error
	code, others := ExitError, 0
	for _, server := range token.Servers {
		var ca *x509.Certificate
		pinned := pki.PinnedTLSConfig(token.CAFingerprint, func(c *x509.Certificate) { ca = c })
		if !strings.HasPrefix(server, "https://") {
			failures = append(failures, fmt.Errorf("%s was skipped, because it does not use HTTPS. The token must not be sent without TLS", server))
			others++
			continue
		}
		got, err := sendJoin(ctx, pinned, server, raw)
		var refused *api.Error
		switch {
		case err == nil && got.CA != string(pki.EncodeCert(ca.Raw)):
			return nil, &exitError{ExitRefused, fmt.Errorf("cannot join through %s, because that server cannot be trusted. "+
				"The CA certificate in its response is not the CA that signed its TLS certificate", server)}
		case err == nil:
			return got, nil
		case errors.Is(err, pki.ErrCAMismatch):
			others++
		case !errors.As(err, &refused):
		case refused.Code == api.CodeRefused:
			return nil, refused
		case refused.Code == api.CodeInvalid:
			return nil, &exitError{ExitRefused, errors.New(refused.Error())}
		case refused.Code == api.CodeNoQuorum:
			code = ExitNoQuorum
		}
		failures = append(failures, fmt.Errorf("the request to %s failed: %w", server, reason(err)))
	}
	if others > len(token.Servers)/2 { // a single stranger may have got the address of a witness that is down
		code = ExitRefused
	}
	return nil, &exitError{code, errors.New("cannot join, because no witness accepted the request:\n  " + errors.Join(failures...).Error())}
}

func sendJoin(ctx context.Context, pinned *tls.Config, server string, body []byte) (*enroll.JoinResponse, error) {
	witness, err := client.New([]string{server}, client.Identity{}, client.Options{TLS: pinned})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	res, err := witness.Send(ctx, server, client.Request{Method: http.MethodPost, Path: "/v1/join", Body: body})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if err := client.CheckResponse(res); err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	out := new(enroll.JoinResponse)
	return out, cmp.Or(err, decode(raw, out))
}
