package cli

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/pki"
)

// initOptions is what `witnessctl init` is told.
type initOptions struct {
	setup                                        // of the first witness, or what those of a fixed set share
	witnesses                           []string // NAME=ADDRESS, for a fixed set
	permitted                           []string // DNS domains and IP ranges of a new authority
	client, keyOut, keyIn               string
	authorityLife, nodeLife, clientLife lifetime
}

// founded is what `witnessctl init` has made.
type founded struct {
	Cluster       string        `json:"cluster"`
	CAFingerprint string        `json:"ca_fingerprint"` // SHA-256 of its certificate
	Witnesses     []*newWitness `json:"witnesses"`
	Client        string        `json:"client"` // folder of the operator's certificate
	// Invitations let further witnesses in, once each: there are two if the first one runs.
	Invitations []string `json:"invitations,omitempty"`

	config clientConfig // that of the operator
}

func (a *app) initCommand() command {
	return command{
		use: "init --name NAME --address ADDRESS", flags: a.initialize, short: "Set up and start the first witness of a new witness cluster",
		long: `Run this command on the machine of the first witness. It creates the certificate
authority (CA) of the witness cluster, the witness's certificate and configuration,
and an admin certificate for witnessctl.

With systemd, the command enables and starts the witness, waits until it is the Raft
leader, and prints the join commands for two more machines. You must start witnessd
yourself if the machine has no systemd, or if you pass --no-start or a non-default --dir.
Once witnessd is running, add more witnesses with
` + "`witnessctl witness invite`" + `.

To prepare all witnesses at once, give --witness once for each of them. The command then
writes one directory per witness. Copy each directory to /etc/quorate on its machine.

When the first witness becomes the Raft leader, the CA key is stored encrypted in the
replicated state, and its file is deleted. Use --ca-key-out to keep a copy for
recovering from the loss of all witnesses.`,
		example: `  witnessctl init --name w1 --address 10.0.1.11 --site north
  witnessctl init --witness w1=10.0.1.11 --witness w2=10.0.2.11 --witness w3=10.0.3.11 --dir out`,
	}
}

func (a *app) initialize(c *cobra.Command) action {
	o := &initOptions{authorityLife: lifetime(pki.CALifetime), nodeLife: lifetime(pki.WitnessCertLifetime), clientLife: lifetime(pki.ClientCertLifetime)}
	f := c.Flags()
	o.flags(a, c)
	f.StringVar(&o.cluster, "cluster", "quorate", "name of the witness cluster")

	f.StringArrayVar(&o.witnesses, "witness", nil, "witness to prepare a directory for, as NAME=ADDRESS[=SITE] (repeatable)")
	f.StringVar(&o.client, "client", "", "directory for the admin certificate (default: ~/.config/quorate, or DIR/client with --witness)")
	f.StringVar(&o.keyOut, "ca-key-out", "", "file to write a copy of the CA key to (store it offline)")
	f.StringVar(&o.keyIn, "ca-key", "", "key file of an existing CA, saved earlier with --ca-key-out (to rebuild after all witnesses are lost)")
	f.StringSliceVar(&o.permitted, "permit", nil,
		"DNS domains and IP ranges for which the CA may issue certificates "+
			"(default: the domains of the given addresses, and all IP addresses)")
	f.Var(&o.authorityLife, "ca-ttl", "lifetime of the CA certificate")
	f.Var(&o.nodeLife, "node-ttl", "lifetime of a witness's certificate, which is renewed automatically")
	f.Var(&o.clientLife, "client-ttl", "lifetime of the admin certificate")

	return func(ctx context.Context, _ []string) error {
		made, err := o.found(time.Now())
		if err != nil {
			return err
		}
		if first := made.Witnesses[0]; first.service {
			if err := a.begin(ctx, first, o.wait, &made.config, "is the Raft leader", a.invitations(&made.Invitations)); err != nil {
				return err
			}
		}
		return a.print(made, func(w io.Writer) { o.next(w, made) })
	}
}

// list returns the witnesses to set up, or every fault.
func (o *initOptions) list() ([]*newWitness, error) {
	var faults []error
	var out []*newWitness
	add := func(name, address, site, dir string, service bool) {
		w := &newWitness{Name: name, Address: address, Dir: dir, site: site, cluster: o.cluster, data: o.data, peers: map[string]string{}, service: service}
		if slices.ContainsFunc(out, func(other *newWitness) bool { return other.Name == name }) {
			faults = append(faults, fmt.Errorf("--witness %s=%s repeats a name. Each witness needs its own name",
				name, address))
		} else if slices.ContainsFunc(out, func(other *newWitness) bool { return other.Address == address }) {
			faults = append(faults, fmt.Errorf("--witness %s=%s repeats an address. Each witness needs its own address",
				name, address))
		}
		faults = append(faults, pki.CheckName("witness name", name), w.free())
		out = append(out, w)
	}
	if len(o.witnesses) == 0 {
		if o.Name == "" || o.Address == "" {
			return nil, errors.New("--name and --address are required. They set the name and the address of the first witness")
		}
		add(o.Name, o.Address, o.site, o.Dir, o.starts())
	} else if o.Name != "" || o.Address != "" || o.site != "" {
		faults = append(faults, errors.New("--witness cannot be combined with --name, --address or --site"))
	}
	for _, text := range o.witnesses {
		parts := append(strings.SplitN(text, "=", 3), "", "")
		if parts[0] == "" || parts[1] == "" {
			faults = append(faults, fmt.Errorf("--witness %q is not in the form NAME=ADDRESS", text))
			continue
		}
		add(parts[0], parts[1], parts[2], filepath.Join(o.Dir, parts[0]), false)
	}
	for _, w := range out {
		for _, other := range out {
			w.peers[other.Name] = other.Address
		}
	}
	return out, errors.Join(faults...)
}

// authority returns a new authority, or the old one.
func (o *initOptions) authority(list []*newWitness, now time.Time) (*pki.CA, error) {
	if o.keyIn == "" {
		permitted := o.permitted
		for _, w := range list {
			if domain, ok := pki.DefaultDomain(w.Address); ok && len(o.permitted) == 0 {
				permitted = append(permitted, domain)
			}
		}
		return pki.NewCA(o.cluster, time.Duration(o.authorityLife), now, permitted...)
	}
	if len(o.permitted) > 0 {
		return nil, errors.New("--permit cannot be combined with --ca-key. " +
			"--ca-key reuses an existing CA, whose permitted domains and IP ranges cannot be changed")
	}
	raw, err := os.ReadFile(o.keyIn)
	if err != nil {
		return nil, err
	}
	ca, err := pki.ParseCA(raw, raw)
	if err == nil && ca.Cluster != o.cluster {
		err = fmt.Errorf("the CA in %s belongs to witness cluster %s. To reuse this CA, add --cluster %[2]s", o.keyIn, ca.Cluster)
	}
	return ca, err
}

// found makes a cluster, or changes nothing.
func (o *initOptions) found(now time.Time) (*founded, error) {
	list, err := o.list()
	if o.client == "" {
		if o.client = clientFolder(); len(o.witnesses) > 0 {
			o.client = filepath.Join(o.Dir, "client")
		}
	}
	if name := filepath.Join(o.client, clientFile); o.client == "" {
		err = errors.Join(err, errors.New("cannot find a home directory for the admin certificate. Choose a directory with --client"))
	} else if _, there := os.Stat(name); there == nil {
		err = errors.Join(err, fmt.Errorf("%s already exists, and may belong to another witness cluster. Choose another directory with --client", name))
	}
	if err = errors.Join(err, pki.CheckName("--cluster", o.cluster)); err != nil {
		return nil, err
	}
	ca, err := o.authority(list, now)
	if err != nil {
		return nil, err
	}
	out := &founded{Cluster: o.cluster, CAFingerprint: pki.Fingerprint(ca.Cert), Witnesses: list, Client: o.client}
	caKey, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	first, err := o.sign(list, ca, now)
	if err != nil {
		return nil, err
	}
	if o.keyOut != "" {
		if err := pki.CreateFile(o.keyOut, append(ca.PEM(), caKey...), 0o600); err != nil {
			return nil, err
		}
	}
	gossip, err := pki.NewGossipKey()
	if err != nil {
		return nil, err
	}
	for _, p := range first { // the witnesses list them when they take the key in
		caKey = append(caKey, pki.EncodeCert(p.cert.Raw)...)
	}
	for i, w := range list {
		if err := o.write(w, ca, first[i], caKey, gossip); err != nil {
			return nil, err
		}
	}
	out.config, err = o.writeClient(list, ca, first[len(list)])
	return out, err
}

type keyPair struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// sign makes the certificate of each witness, and last that of whoever sets them up.
func (o *initOptions) sign(list []*newWitness, ca *pki.CA, now time.Time) ([]keyPair, error) {
	out := make([]keyPair, len(list)+1)
	for i := range out {
		key, err := pki.NewKey()
		if err != nil {
			return nil, err
		}
		if out[i].key = key; i < len(list) {
			out[i].cert, err = ca.SignWitness(list[i].Name, []string{list[i].Address}, key.Public(), time.Duration(o.nodeLife), now)
		} else {
			out[i].cert, err = ca.SignPrincipal(operator, key.Public(), time.Duration(o.clientLife), now)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// write writes the folder of one witness.
func (o *initOptions) write(w *newWitness, ca *pki.CA, own keyPair, caKey []byte, gossip string) error {
	if err := w.makeFolders(); err != nil {
		return err
	}
	if err := w.writeIdentity(ca.Cert, own, gossip); err != nil {
		return err
	}
	if err := pki.ReplaceFile(filepath.Join(w.identity(), pki.CAKeyFile), caKey, 0o600); err != nil {
		return err
	}
	return w.writeConfig()
}

// operator is the name of the first principal.
const operator = "admin"

// writeClient writes the certificate of whoever sets the cluster up.
func (o *initOptions) writeClient(list []*newWitness, ca *pki.CA, own keyPair) (clientConfig, error) {
	files := clientFiles(o.client, operator)
	c := clientConfig{CA: files.CA, Cert: files.Cert, Key: files.Key, Servers: each(list, (*newWitness).url)}
	if err := pki.WriteIdentity(files, ca.Cert, own.cert, own.key); err != nil {
		return c, err
	}
	return c, c.save(filepath.Join(o.client, clientFile))
}

// clientFiles are the files of a client in its folder.
func clientFiles(dir, name string) pki.Files {
	return pki.Files{CA: filepath.Join(dir, pki.CAFile), Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+".key")}
}

// next tells what to do now.
func (o *initOptions) next(w io.Writer, made *founded) {
	fmt.Fprintf(w, "The CA of witness cluster %s has the SHA-256 fingerprint %s\n", made.Cluster, made.CAFingerprint)
	if len(o.witnesses) == 0 {
		first := made.Witnesses[0]
		if first.service {
			fmt.Fprintf(w, "Witness %s is the Raft leader. witnessctl authenticates as %q with the certificate in %s.\n", first.Name, operator, made.Client)
			printInvitations(w, first.Name, made.Invitations)
			return
		}
		fmt.Fprintf(w, "Witness %s is set up in %s. witnessctl authenticates as %q with the certificate in %s.\nNext steps:\n\n", first.Name, first.Dir, operator, made.Client)
		fmt.Fprintf(w, "  witnessd --config %s\n", filepath.Join(first.Dir, daemonFile))
		fmt.Fprintln(w, "  witnessctl status")
		fmt.Fprintln(w, "  witnessctl witness invite          # once for each additional witness")
		return
	}
	fmt.Fprintln(w, "Copy each directory to /etc/quorate on its machine, delete the local copy, and start witnessd there:")
	fmt.Fprintln(w)
	for _, n := range made.Witnesses {
		fmt.Fprintf(w, "  %s → %s (%s)\n", n.Dir, n.Name, n.Address)
	}
	fmt.Fprintf(w, "\nTo authenticate as %q with the certificate in %s, run:\n\n  export QUORATE_CONFIG=%s\n  witnessctl status\n", operator, made.Client, filepath.Join(made.Client, clientFile))
}
