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
	"github.com/quorate/quorate/witness/member/enrol"
)

// joined is what `witnessctl join` has made.
type joined struct {
	*newWitness
	Client  string   `json:"client,omitempty"`  // the configuration that it has left for witnessctl
	Members []string `json:"members,omitempty"` // the witnesses, if this one votes already
}

func (a *app) joinCommand() command {
	return command{
		use: "join TOKEN --name NAME --address ADDRESS", args: cobra.ExactArgs(1), flags: a.join, short: "Set this machine up as a further witness, and start it",
		long: `join makes this machine a witness of the cluster that invited it: it gets its
certificate and writes its configuration. Where systemd runs it starts the
witness, now and at every start of the machine, and waits until it has a vote.
Elsewhere, with --no-start, or with another --dir, start witnessd yourself; the
others take it in by themselves, and it gets a vote as soon as it has the log.

witnessctl works here afterwards, and reads: it asks as the witness, which may
leave the cluster and change nothing else. To change something from here, use a certificate or a token of
your own; an admin makes one with ` + "`witnessctl cert issue NAME --out NAME`" + `.

The private key is made here and stays here. Nothing secret is sent before the
other side has proven to belong to the cluster that the token names.

Exit code 2 means that asking again is of no use: the token is damaged, has
ended, was used or is of another cluster, or the name or the address is taken.`,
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
			a.say("witnessctl has no configuration here, for: %v", err) // the witness is set up all the same
		}
		if w.service {
			var body adminapi.MembersBody
			if err := a.begin(ctx, w, s.wait, client, "has a vote", a.votes(w.Name, &body)); err != nil {
				return err
			}
			made.Members = each(body.Members, func(m adminapi.NodeMember) string { return m.Name })
		}
		return a.print(made, func(out io.Writer) { made.next(out) })
	}
}

// next tells what there is now, and what to do.
func (j *joined) next(out io.Writer) {
	if j.service {
		fmt.Fprintf(out, "Witness %s has a vote in cluster %s: %s.\n", j.Name, j.cluster, strings.Join(j.Members, ", "))
	} else {
		fmt.Fprintf(out, "Witness %s is set up in %s for cluster %s. Next:\n\n  witnessd --config %s\n\nThe others take it in by themselves; `witnessctl status` shows it.\n",
			j.Name, j.Dir, j.cluster, filepath.Join(j.Dir, daemonFile))
	}
	if j.Client != "" {
		fmt.Fprintf(out, "witnessctl reads here as the witness, which may leave the cluster and change nothing else (%s); for more, show a certificate or a token of your own.\n", j.Client)
	}
}

// join gets an identity with a token, and writes it with the configuration. It
// returns the URLs of the witnesses.
func (w *newWitness) join(ctx context.Context, text string) ([]string, error) {
	token, err := pki.ParseToken(text)
	if err != nil {
		err = &exitError{ExitRefused, err}
	} else {
		err = token.CheckClock(time.Now())
	}
	if w.Name == "" || w.Address == "" {
		err = errors.Join(err, errors.New("name this witness with --name, and with --address where the others reach it"))
	}
	if err = errors.Join(err, w.free()); err != nil {
		return nil, err
	}
	key, err := w.newKey()
	if err != nil {
		return nil, err
	}
	request, err := pki.NewRequest(key)
	if err != nil {
		return nil, err
	}
	got, err := askToJoin(ctx, token, enrol.JoinOrder{
		Secret: token.SecretText(), Name: w.Name, Address: w.Address, Peer: net.JoinHostPort(w.Address, peerPort), Request: string(request),
	})
	if err != nil {
		return nil, err
	}
	w.cluster = got.Cluster
	cert, ca, err := certificates(got.Cert, got.CA)
	if err != nil {
		return nil, err
	}
	if err := w.writeIdentity(ca, keyPair{cert, key}, got.Gossip); err != nil {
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
	return key, pki.Replace(path, text, 0o600)
}

// askToJoin asks the witnesses that a token names, one after the other.
func askToJoin(ctx context.Context, token *pki.Token, order enrol.JoinOrder) (*enrol.JoinAnswer, error) {
	raw, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	var failures []error
	code, others := ExitError, 0
	for _, server := range token.Servers {
		var ca *x509.Certificate
		pinned := pki.Pinned(token.Authority, func(c *x509.Certificate) { ca = c })
		if !strings.HasPrefix(server, "https://") {
			failures = append(failures, fmt.Errorf("%s: it speaks no TLS, so nothing secret is sent there", server))
			others++
			continue
		}
		got, err := sendJoin(ctx, pinned, server, raw)
		var refused *api.Error
		switch {
		case err == nil && got.CA != string(pki.EncodeCert(ca.Raw)):
			return nil, &exitError{ExitRefused, fmt.Errorf("%s answers with another authority than its own: nothing is set up", server)}
		case err == nil:
			return got, nil
		case errors.Is(err, pki.ErrOtherAuthority):
			others++
		case !errors.As(err, &refused):
		case refused.Code == api.CodeRefused:
			return nil, refused
		case refused.Code == api.CodeInvalid:
			return nil, &exitError{ExitRefused, errors.New(refused.Error())}
		case refused.Code == api.CodeNoQuorum:
			code = ExitNoQuorum
		}
		failures = append(failures, fmt.Errorf("%s: %w", server, reason(err)))
	}
	if others > len(token.Servers)/2 { // a single stranger may have got the address of a witness that is down
		code = ExitRefused
	}
	return nil, &exitError{code, errors.New("no witness lets this one in:\n  " + errors.Join(failures...).Error())}
}

func sendJoin(ctx context.Context, pinned *tls.Config, server string, body []byte) (*enrol.JoinAnswer, error) {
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
	out := new(enrol.JoinAnswer)
	return out, cmp.Or(err, decode(raw, out))
}
