package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	pkcs12 "software.sslmate.com/src/go-pkcs12"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/adopt"
)

// quorumDeviceHost is the host name under which the nodes of a corosync cluster reach all
// witnesses.
const quorumDeviceHost = "witness"

// corosyncAdoptionReport is the output of `cluster adopt --corosync`.
type corosyncAdoptionReport struct {
	Cluster string   `json:"cluster"`
	Nodes   []string `json:"nodes"`
	Script  string   `json:"script"` // Script is the file that every node must run once.
	Notes   []string `json:"notes,omitempty"`

	Unfenced []string `json:"unfenced,omitempty"` // Unfenced lists the nodes for which no BMC was given.
}

// checkCorosyncFlags rejects invalid flags before any file is read or any prompt is shown.
func (o *adoptOptions) checkCorosyncFlags() error {
	if o.fencing != "" {
		return errors.New("--fencing cannot be combined with --corosync. " +
			"Fencing is configured in Pacemaker. Remove --fencing")
	}
	if o.siteFailover != "" {
		return errors.New("--site-failover cannot be combined with --corosync. " +
			"A corosync cluster relies on SBD to fail over after a site failure. Remove --site-failover")
	}
	if o.algorithm != "ffsplit" && o.algorithm != "lms" {
		return fmt.Errorf("invalid --algorithm %q. Use ffsplit or lms. "+
			"With lms, the cluster can survive the failure of more than half of its nodes", o.algorithm)
	}
	return nil
}

// adoptCorosync adds a corosync cluster to the configuration, issues its certificate, and writes
// the script that makes the witnesses its quorum device.
func (a *app) adoptCorosync(ctx context.Context, o *adoptOptions) error {
	if err := o.checkCorosyncFlags(); err != nil {
		return err
	}
	raw, name, err := a.readFile(o.corosync)
	if err != nil {
		return err
	}
	found, err := adopt.ReadCorosync(adopt.Source{Name: name, Data: raw}, net.LookupHost)
	if err != nil {
		return err
	}
	if err := pki.CheckName("cluster_name", found.Name); err != nil {
		return err
	}
	if err := applySites(&found.Cluster, o.sites); err != nil {
		return err
	}
	if o.dryRun {
		if err := a.previewDevices(ctx, &found.Cluster, o); err != nil {
			return err
		}
		return a.print(found.Cluster, func(w io.Writer) {
			writeAdopted(w, &found.Cluster)
			text, _ := found.WithQuorumDevice(quorumDeviceHost, o.algorithm)
			fmt.Fprintf(w, "# The new corosync.conf would be:\n#   %s\n",
				strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n#   "))
		})
	}
	if err := a.assignVMs(ctx, &found.Cluster, o); err != nil {
		return err
	}
	if o.corosync == "-" {
		// Standard input was used for corosync.conf, so prompts read from the terminal if there is
		// one.
		a.stdin = strings.NewReader("")
		if tty, err := os.Open("/dev/tty"); err == nil {
			defer tty.Close()
			a.stdin = tty
		}
	}
	device := adopt.QuorumDevice{Host: quorumDeviceHost, Algorithm: o.algorithm}
	if device.Addresses, err = a.registerCluster(ctx, &found.Cluster, o.bmcs, true); err != nil {
		return err
	}
	if _, device.Sites, err = a.locateWitnesses(ctx); err != nil {
		return err
	}
	if err := a.issueQdeviceCertificate(ctx, found.Name, &device); err != nil {
		return err
	}
	out := corosyncAdoptionReport{Cluster: found.Name, Script: found.Name + ".sh", Notes: found.Notes}
	for _, h := range found.Config.Hosts {
		out.Nodes = append(out.Nodes, h.Name)
		if len(h.Fence) == 0 {
			out.Unfenced = append(out.Unfenced, h.Name)
		}
	}
	if err := pki.ReplaceFile(out.Script, found.NodeScript(device), 0o600); err != nil {
		return err
	}
	return a.print(out, func(w io.Writer) { out.writeNextSteps(w) })
}

// writeNextSteps prints what the operator must do on the nodes to complete the adoption.
func (o *corosyncAdoptionReport) writeNextSteps(w io.Writer) {
	fmt.Fprintf(w, "Cluster %s is configured on the witnesses.\nRun %s as root on every node, in any order:\n\n",
		o.Cluster, o.Script)
	for _, n := range o.Nodes {
		fmt.Fprintf(w, "  ssh root@%s sh < %s\n", n, o.Script)
	}
	fmt.Fprintf(w, "\nThen delete the script, which contains the cluster's private key.\n"+
		"Run `witnessctl qnetd status` to check that the quorum device is voting.\n")
	fmt.Fprint(w, "The script sets up SBD on each node that has a watchdog. Automatic failover after a site failure\n"+
		"needs both SBD and the fence agent fence_witness (docs/guides/pacemaker.md).\n"+
		"Run `witnessctl status` to check that both are set up.\n")
	for _, note := range o.Notes {
		writeLinesf(w, "Note: %s.\n", note)
	}
	if len(o.Unfenced) > 0 {
		writeLinesf(w, "The witnesses cannot fence %s, because no BMC address was given. "+
			"Run this command again with --bmc, or see docs/guides/fence-devices.md.\n", strings.Join(o.Unfenced, ", "))
	}
}

// issueQdeviceCertificate generates a key for a corosync cluster and has the witnesses sign it. It
// stores the CA certificate and the client's PKCS #12 bundle in device.
func (a *app) issueQdeviceCertificate(ctx context.Context, cluster string, device *adopt.QuorumDevice) error {
	key, body, err := a.requestCertificate(ctx, api.CertRequest{Kind: pki.KindQdevice, Name: cluster, By: a.by})
	if err != nil {
		return err
	}
	cert, _, err := parseCertAndCA(body.Cert, body.CA)
	if err != nil {
		return err
	}
	device.CACert = []byte(body.CA)
	device.ClientPKCS12, err = pkcs12.Modern.Encode(key, cert, nil, "")
	return err
}
