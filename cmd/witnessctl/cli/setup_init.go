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

// initOptions holds the flags of `witnessctl init`.
type initOptions struct {
	// setup describes the first witness. With --witness, it has the settings that all witnesses
	// share.
	setupOptions
	// witnesses has the values of --witness, as NAME=ADDRESS[=SITE].
	witnesses []string
	// permitted has the DNS domains and IP ranges for which a new CA may issue certificates.
	permitted                                   []string
	clientDir, caKeyOut, caKeyIn                string
	caLifetime, witnessLifetime, clientLifetime lifetimeFlag
}

// initReport is the output of `witnessctl init`.
type initReport struct {
	Cluster string `json:"cluster"`
	// CAFingerprint is the SHA-256 hash of the CA certificate.
	CAFingerprint string          `json:"ca_fingerprint"`
	Witnesses     []*witnessSetup `json:"witnesses"`
	Client        string          `json:"client"` // Client is the directory of the admin certificate.
	// Invitations has two single-use join tokens if the first witness was started.
	Invitations []string `json:"invitations,omitempty"`

	config clientConfig // config is the client configuration of the admin.
}

func (a *app) initCommand() command {
	return command{
		use:   "init --name NAME --address ADDRESS",
		flags: a.initCluster,
		short: "Set up and start the first witness of a new witness cluster",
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

The witnesses store the CA's private key in encrypted form, and delete the original key
file. Use --ca-key-out to keep a copy of the key, so that you can recover if all witnesses
are lost.`,
		example: `  witnessctl init --name w1 --address 10.0.1.11 --site north
  witnessctl init --witness w1=10.0.1.11 --witness w2=10.0.2.11 --witness w3=10.0.3.11 --dir out`,
	}
}

// initCluster defines the flags of `witnessctl init` and returns its action, which creates the
// files of a new witness cluster and, with systemd, starts the first witness.
func (a *app) initCluster(c *cobra.Command) action {
	o := &initOptions{
		caLifetime:      lifetimeFlag(pki.CALifetime),
		witnessLifetime: lifetimeFlag(pki.WitnessCertLifetime),
		clientLifetime:  lifetimeFlag(pki.ClientCertLifetime),
	}
	f := c.Flags()
	o.addFlags(a, c)
	f.StringVar(&o.cluster, "cluster", "quorate", "name of the witness cluster")

	f.StringArrayVar(&o.witnesses, "witness", nil,
		"witness to prepare a configuration directory for, as NAME=ADDRESS[=SITE] (repeat for each witness)")
	f.StringVar(&o.clientDir, "client", "",
		"directory for the admin certificate (default: ~/.config/quorate). With --witness, the default is the "+
			"subdirectory 'client' of --dir")
	f.StringVar(&o.caKeyOut, "ca-key-out", "", "file to write a copy of the CA key to (store it offline)")
	f.StringVar(&o.caKeyIn, "ca-key", "",
		"key file of an existing CA, saved earlier with --ca-key-out. Use it to rebuild the witness cluster after "+
			"losing all witnesses")
	f.StringSliceVar(&o.permitted, "permit", nil,
		"DNS domains and IP ranges for which the CA may issue certificates. "+
			"The default is the domains of the given addresses, and all IP addresses")
	f.Var(&o.caLifetime, "ca-ttl", "lifetime of the CA certificate")
	f.Var(&o.witnessLifetime, "node-ttl", "lifetime of each witness's certificate (the certificates are renewed "+
		"automatically)")
	f.Var(&o.clientLifetime, "client-ttl", "lifetime of the admin certificate")

	return func(ctx context.Context, _ []string) error {
		report, err := o.createCluster(time.Now())
		if err != nil {
			return err
		}
		if first := report.Witnesses[0]; first.useSystemd {
			isReady := a.newInvitationsCheck(&report.Invitations)
			err := a.startWitnessAndWait(ctx, first, o.wait, &report.config, "is the Raft leader", isReady)
			if err != nil {
				return err
			}
		}
		return a.print(report, func(w io.Writer) { o.writeNextSteps(w, report) })
	}
}

// listWitnesses returns the witnesses to set up: the one from --name and --address, or those from
// --witness. Each has all of them as its peers. The error includes every problem that was found.
func (o *initOptions) listWitnesses() ([]*witnessSetup, error) {
	var errs []error
	var out []*witnessSetup
	add := func(name, address, site, dir string, service bool) {
		w := &witnessSetup{
			Name:       name,
			Address:    address,
			Dir:        dir,
			site:       site,
			cluster:    o.cluster,
			dataDir:    o.dataDir,
			peers:      map[string]string{},
			useSystemd: service,
		}
		if slices.ContainsFunc(out, func(other *witnessSetup) bool { return other.Name == name }) {
			errs = append(errs, fmt.Errorf("--witness %s=%s repeats a name. Each witness needs its own name",
				name, address))
		} else if slices.ContainsFunc(out, func(other *witnessSetup) bool { return other.Address == address }) {
			errs = append(errs, fmt.Errorf("--witness %s=%s repeats an address. Each witness needs its own address",
				name, address))
		}
		errs = append(errs, pki.CheckName("witness name", name), w.checkCanSetUp())
		out = append(out, w)
	}
	if len(o.witnesses) == 0 {
		if o.Name == "" || o.Address == "" {
			return nil, errors.New("--name and --address are required. " +
				"They set the name and the address of the first witness")
		}
		add(o.Name, o.Address, o.site, o.Dir, o.shouldStartService())
	} else if o.Name != "" || o.Address != "" || o.site != "" {
		errs = append(errs, errors.New("--witness cannot be combined with --name, --address or --site"))
	}
	for _, text := range o.witnesses {
		parts := append(strings.SplitN(text, "=", 3), "", "")
		if parts[0] == "" || parts[1] == "" {
			errs = append(errs, fmt.Errorf("--witness %q is not in the form NAME=ADDRESS", text))
			continue
		}
		add(parts[0], parts[1], parts[2], filepath.Join(o.Dir, parts[0]), false)
	}
	for _, w := range out {
		for _, other := range out {
			w.peers[other.Name] = other.Address
		}
	}
	return out, errors.Join(errs...)
}

// loadOrCreateCA loads the CA from --ca-key, or creates a new CA. Without --permit, a new CA is
// limited to the DNS domains of the witnesses' addresses.
func (o *initOptions) loadOrCreateCA(list []*witnessSetup, now time.Time) (*pki.CA, error) {
	if o.caKeyIn == "" {
		permitted := o.permitted
		for _, w := range list {
			if domain, ok := pki.DefaultDomain(w.Address); ok && len(o.permitted) == 0 {
				permitted = append(permitted, domain)
			}
		}
		return pki.NewCA(o.cluster, time.Duration(o.caLifetime), now, permitted...)
	}
	if len(o.permitted) > 0 {
		return nil, errors.New("--permit cannot be combined with --ca-key. " +
			"--ca-key reuses an existing CA, whose permitted domains and IP ranges cannot be changed")
	}
	raw, err := os.ReadFile(o.caKeyIn)
	if err != nil {
		return nil, err
	}
	ca, err := pki.ParseCA(raw, raw)
	if err == nil && ca.Cluster != o.cluster {
		err = fmt.Errorf("the CA in %s belongs to witness cluster %s. To reuse this CA, add --cluster %[2]s",
			o.caKeyIn, ca.Cluster)
	}
	return ca, err
}

// createCluster creates the CA, the certificates and the configuration files of a new witness
// cluster, and the admin's client configuration. It checks all flags and directories before it
// writes any file.
func (o *initOptions) createCluster(now time.Time) (*initReport, error) {
	witnesses, err := o.listWitnesses()
	if o.clientDir == "" {
		o.clientDir = clientConfigDir()
		if len(o.witnesses) > 0 {
			o.clientDir = filepath.Join(o.Dir, "client")
		}
	}
	if name := filepath.Join(o.clientDir, clientFile); o.clientDir == "" {
		err = errors.Join(err,
			errors.New("cannot find a home directory for the admin certificate. Choose a directory with --client"))
	} else if _, statErr := os.Stat(name); statErr == nil {
		err = errors.Join(err, fmt.Errorf("%s already exists, and may belong to another witness cluster. "+
			"Choose another directory with --client", name))
	}
	if err = errors.Join(err, pki.CheckName("--cluster", o.cluster)); err != nil {
		return nil, err
	}
	ca, err := o.loadOrCreateCA(witnesses, now)
	if err != nil {
		return nil, err
	}
	out := &initReport{
		Cluster:       o.cluster,
		CAFingerprint: pki.Fingerprint(ca.Cert),
		Witnesses:     witnesses,
		Client:        o.clientDir,
	}
	caKey, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	keyPairs, err := o.issueCertificates(witnesses, ca, now)
	if err != nil {
		return nil, err
	}
	if o.caKeyOut != "" {
		if err := pki.CreateFile(o.caKeyOut, append(ca.PEM(), caKey...), 0o600); err != nil {
			return nil, err
		}
	}
	gossip, err := pki.NewGossipKey()
	if err != nil {
		return nil, err
	}
	// The issued certificates are appended to the key file, so that the witnesses can record them
	// when they import the CA key.
	for _, p := range keyPairs {
		caKey = append(caKey, pki.EncodeCert(p.cert.Raw)...)
	}
	for i, w := range witnesses {
		if err := o.writeWitnessFiles(w, ca, keyPairs[i], caKey, gossip); err != nil {
			return nil, err
		}
	}
	out.config, err = o.writeClient(witnesses, ca, keyPairs[len(witnesses)])
	return out, err
}

type keyPair struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// issueCertificates generates a key and a certificate for each witness, in order. The last element
// of the result is that of the admin.
func (o *initOptions) issueCertificates(list []*witnessSetup, ca *pki.CA, now time.Time) ([]keyPair, error) {
	out := make([]keyPair, len(list)+1)
	for i := range out {
		key, err := pki.NewKey()
		if err != nil {
			return nil, err
		}
		out[i].key = key
		if i < len(list) {
			out[i].cert, err = ca.SignWitness(list[i].Name, []string{list[i].Address}, key.Public(),
				time.Duration(o.witnessLifetime), now)
		} else {
			out[i].cert, err = ca.SignPrincipal(adminName, key.Public(), time.Duration(o.clientLifetime), now)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// writeWitnessFiles creates the directory of one witness with its certificates, the CA key and
// witnessd.yaml.
func (o *initOptions) writeWitnessFiles(w *witnessSetup, ca *pki.CA, own keyPair, caKey []byte, gossip string) error {
	if err := w.createDirs(); err != nil {
		return err
	}
	if err := w.writeIdentity(ca.Cert, own, gossip); err != nil {
		return err
	}
	if err := pki.ReplaceFile(filepath.Join(w.identityDir(), pki.CAKeyFile), caKey, 0o600); err != nil {
		return err
	}
	return w.writeConfig()
}

// adminName is the name in the admin certificate, which is the first principal.
const adminName = "admin"

// writeClient writes the admin's certificate, key and client.yaml, and returns that configuration.
func (o *initOptions) writeClient(list []*witnessSetup, ca *pki.CA, own keyPair) (clientConfig, error) {
	files := clientFiles(o.clientDir, adminName)
	c := clientConfig{CA: files.CA, Cert: files.Cert, Key: files.Key, Servers: mapSlice(list, (*witnessSetup).apiURL)}
	if err := pki.WriteIdentity(files, ca.Cert, own.cert, own.key); err != nil {
		return c, err
	}
	return c, c.save(filepath.Join(o.clientDir, clientFile))
}

// clientFiles returns the paths of the CA certificate, and of the named client's certificate and
// key, in dir.
func clientFiles(dir, name string) pki.Files {
	return pki.Files{
		CA:   filepath.Join(dir, pki.CAFile),
		Cert: filepath.Join(dir, name+".pem"),
		Key:  filepath.Join(dir, name+".key"),
	}
}

// writeNextSteps prints the fingerprint of the CA and what the operator must do next.
func (o *initOptions) writeNextSteps(w io.Writer, report *initReport) {
	fmt.Fprintf(w, "The CA of witness cluster %s has this SHA-256 fingerprint:\n  %s\n",
		report.Cluster, report.CAFingerprint)
	if len(o.witnesses) == 0 {
		first := report.Witnesses[0]
		if first.useSystemd {
			fmt.Fprintf(w,
				"Witness %s is the Raft leader.\nYou are authenticated as %q with the certificate in %s.\n",
				first.Name, adminName, report.Client)
			printInvitations(w, first.Name, report.Invitations)
			return
		}
		fmt.Fprintf(w,
			"Witness %s is set up in %s.\nYou are authenticated as %q with the certificate in %s.\nNext steps:\n\n",
			first.Name, first.Dir, adminName, report.Client)
		fmt.Fprintf(w, "  witnessd --config %s\n", filepath.Join(first.Dir, daemonFile))
		fmt.Fprintln(w, "  witnessctl status")
		fmt.Fprintln(w, "  witnessctl witness invite          # once for each additional witness")
		return
	}
	fmt.Fprintln(w,
		"Each witness has its own directory, listed below. Copy that directory to /etc/quorate on the witness's "+
			"machine.\nThen delete the local copy, and start witnessd on that machine.")
	fmt.Fprintln(w)
	for _, n := range report.Witnesses {
		fmt.Fprintf(w, "  %s → %s (%s)\n", n.Dir, n.Name, n.Address)
	}
	fmt.Fprintf(w, "\nTo authenticate as %q with the certificate in %s, run:\n\n  export QUORATE_CONFIG=%s\n"+
		"  witnessctl status\n", adminName, report.Client, filepath.Join(report.Client, clientFile))
}
