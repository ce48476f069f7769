package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
)

// patroniAdoptionReport is the output of `cluster adopt` for a Patroni cluster.
type patroniAdoptionReport struct {
	Cluster      string             `json:"cluster"`
	Members      []string           `json:"members"`
	Fencing      string             `json:"fencing"`
	SiteFailover adopt.SiteFailover `json:"site_failover"`
	Script       string             `json:"script"` // Script is the file that every host must run once.
	Notes        []string           `json:"notes,omitempty"`
}

const citusAdvice = "this command cannot move a Citus cluster to the witnesses. All Citus groups must change their " +
	"DCS together, but this command handles only one group. Migrate the groups manually (see Citus in " +
	"docs/reference/etcd.md)"

// adoptPatroni configures a Patroni cluster with its sites and BMCs, and writes the script that
// makes its hosts use the witnesses.
func (a *app) adoptPatroni(ctx context.Context, o *adoptOptions) error {
	if err := o.checkPatroniFlags(); err != nil {
		return err
	}
	found, err := o.readPatroniCluster(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(resolveHosts(ctx, found, o.addresses), applySites(found, o.sites)); err != nil {
		return err
	}
	spec := &found.Config.Clusters[0]
	spec.Fencing = o.fencing
	if o.dryRun {
		return a.previewPatroni(ctx, found, o)
	}
	if found.IsCitus {
		return errors.New("nothing was changed, because " + citusAdvice)
	}
	for _, m := range spec.Members {
		if err := pki.CheckName("principal", patroniPrincipal(spec.Name, m.Name)); err != nil {
			return err
		}
	}
	addresses, err := a.configurePatroni(ctx, found, o)
	if err != nil {
		return err
	}
	out := patroniAdoptionReport{
		Cluster:      spec.Name,
		Members:      mapSlice(spec.Members, func(m cluster.MemberSpec) string { return m.Name }),
		Fencing:      cmp.Or(spec.Fencing, cluster.FencingRequired),
		SiteFailover: found.SiteFailover,
		Script:       spec.Name + ".py",
		Notes:        found.Notes,
	}
	if err := a.writePatroniScript(ctx, found, addresses, out.Script); err != nil {
		return err
	}
	return a.print(out, func(w io.Writer) { out.writeNextSteps(w, found.Config.Hosts) })
}

// previewPatroni prints the configuration that an adoption would add, for --dry-run.
func (a *app) previewPatroni(ctx context.Context, found *adopt.Cluster, o *adoptOptions) error {
	if err := a.previewDevices(ctx, found, o); err != nil {
		return err
	}
	found.SetSiteFailover(adopt.SiteFailover(o.siteFailover))
	if found.IsCitus {
		found.Notes = append(found.Notes, citusAdvice)
	}
	if found.SiteFailover == "" {
		found.Notes = append(found.Notes, "the cluster has no synchronous_mode and no watchdog. "+
			"Use --site-failover to choose how the cluster fails over after a site failure")
	}
	return a.print(found, func(w io.Writer) { writeAdopted(w, found) })
}

// configurePatroni prompts for missing settings and adds the cluster to the configuration of the
// witnesses. It returns the addresses of the witnesses.
func (a *app) configurePatroni(ctx context.Context, found *adopt.Cluster, o *adoptOptions) ([]string, error) {
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return nil, err
	}
	spec := &found.Config.Clusters[0]
	configured := current.Config.Cluster(spec.Name)
	if configured != nil && spec.Fencing == "" {
		spec.Fencing = configured.Fencing
	}
	if err := a.decideSiteFailover(o, found, configured); err != nil {
		return nil, err
	}
	if spec.Fencing == cluster.FencingSelf && found.SiteFailover == adopt.FailoverManual {
		return nil, errors.New("nothing was changed, because the cluster would not be able to fail over " +
			"automatically. With --fencing self, the witnesses cannot power off a failed primary. With " +
			"--site-failover manual, they have no other way to prevent split-brain. Set --site-failover to `sync`, " +
			"`watchdog` or `lease-expiry`")
	}
	if spec.Fencing == cluster.FencingSelf && len(o.bmcs) > 0 {
		return nil, fmt.Errorf("cluster %s is configured with `fencing: self`, which does not use BMCs. To use "+
			"--bmc, also pass `--fencing required`", spec.Name)
	}
	if spec.Fencing == cluster.FencingSelf && o.vm.platformFile != "" {
		return nil, fmt.Errorf("cluster %s is configured with `fencing: self`, which does not use fence devices. "+
			"To use --vm-platform, also pass `--fencing required`", spec.Name)
	}
	keepFenceDevices(found, current.Config.Hosts, o.bmcs)
	if err := a.assignVMs(ctx, found, o); err != nil {
		return nil, err
	}
	addresses, err := a.registerCluster(ctx, found, o.bmcs, false)
	if err != nil {
		return nil, err
	}
	hosts := found.Config.Hosts
	if hosts[0].Site != "" && !slices.ContainsFunc(hosts, func(h host.Host) bool { return h.Site != hosts[0].Site }) {
		found.Notes = append(found.Notes,
			fmt.Sprintf("cluster %s cannot survive the loss of site %s, because all its hosts are there",
				spec.Name, hosts[0].Site))
	}
	if configured == nil {
		return addresses, nil
	}
	return addresses, a.updatePolicy(ctx, found)
}

// keepFenceDevices gives each host the fence devices that it already has, unless --bmc names a new
// one. A replaced device would have to be tested again.
func keepFenceDevices(found *adopt.Cluster, configured []host.Host, bmcs map[string]string) {
	for _, h := range configured {
		if adopted := found.Host(h.Name); adopted != nil && bmcs[h.Name] == "" {
			adopted.Fence = h.Fence
		}
	}
}

// patroniPrincipal returns the name under which the Patroni of a member authenticates.
func patroniPrincipal(cluster, member string) string { return "patroni-" + cluster + "-" + member }

// writePatroniScript issues a certificate for each member and writes the script that contains them.
// On each host, the script installs only the certificate of the member that runs there.
func (a *app) writePatroniScript(ctx context.Context, found *adopt.Cluster, addresses []string, file string) error {
	spec := &found.Config.Clusters[0]
	store := &adopt.PatroniStore{Addresses: addresses, Credentials: map[string]pairproto.Credential{}}
	for _, m := range spec.Members {
		principal := patroniPrincipal(spec.Name, m.Name)
		if err := a.ensureMemberPrincipal(ctx, principal, spec.Name, m.Name); err != nil {
			return err
		}
		key, answer, err := a.requestCertificate(ctx, api.CertRequest{Name: principal, By: a.by})
		if err != nil {
			return err
		}
		secret, err := pki.EncodeKey(key)
		if err != nil {
			return err
		}
		store.CACert = answer.CA
		store.Credentials[m.Name] = pairproto.Credential{Certificate: answer.Cert, Key: string(secret)}
	}
	script, err := found.PatroniScript(store)
	if err != nil {
		return err
	}
	return pki.ReplaceFile(file, script, 0o600)
}

// writeNextSteps prints the steps with which the operator moves Patroni to the witnesses.
func (o *patroniAdoptionReport) writeNextSteps(w io.Writer, hosts []host.Host) {
	fmt.Fprintf(w,
		"Cluster %s is configured on the witnesses.\nThe database hosts are unchanged until you run the script %s.\n",
		o.Cluster, o.Script)
	writeLinesf(w, "Failover after the loss of the primary's site will be %s.\n\n",
		siteFailoverOutcomes[o.SiteFailover])
	if o.SiteFailover == adopt.FailoverManual || o.SiteFailover == adopt.FailoverLeaseExpiry {
		fmt.Fprintf(w, "If you adopted this cluster earlier and have only changed --site-failover, the hosts need\n"+
			"no change. In that case, delete %s and skip the steps below.\n\n", o.Script)
	}
	fmt.Fprintln(w, "Programs that read the cluster's old DCS will stop working once Patroni uses the witnesses.")
	fmt.Fprintf(w, "Before you run %s:\n", o.Script)
	fmt.Fprintln(w, "- Stop any such programs on other machines (for example, confd on a load balancer).")
	fmt.Fprintln(w, "- Stop these programs on the database hosts too, or the script will refuse to run.")
	fmt.Fprintln(w, "  The exception is vip-manager, which the script reconfigures.")
	fmt.Fprintln(w)
	fmt.Fprintln(w,
		"1. If Patroni is already running, check each host and pause the cluster. Otherwise, go to step 2:")
	fmt.Fprintf(w, "     ssh root@HOST python3 - --check < %s\n", o.Script)
	fmt.Fprintln(w, "     ssh root@HOST patronictl -c /etc/patroni/config.yml pause --wait")
	fmt.Fprintln(w,
		"2. Run the script on each host. Start with the current primary, which may not be listed first:")
	for _, h := range hosts {
		fmt.Fprintf(w, "     ssh root@%s python3 - < %s\n", h.Addresses[0], o.Script)
	}
	fmt.Fprintln(w, "   The script points Patroni at the witnesses and restarts Patroni. It also turns on")
	fmt.Fprintln(w, "   failsafe_mode and use_pg_rewind, unless you have turned them off.")
	fmt.Fprintln(w, "3. If you paused the cluster in step 1, resume it:")
	fmt.Fprintln(w, "     ssh root@HOST patronictl -c /etc/patroni/config.yml resume --wait")
	fmt.Fprintf(w, "4. Delete %s, which contains the private keys of all members.\n", o.Script)
	if o.Fencing != cluster.FencingSelf {
		fmt.Fprintln(w,
			"5. The cluster is not protected while its fencing is untested. Test it in a maintenance window:")
		fmt.Fprintf(w, "     witnessctl cluster test-fencing %s\n", o.Cluster)
	}
	for _, note := range o.Notes {
		writeLinesf(w, "Note: %s.\n", note)
	}
}

// ensureMemberPrincipal creates a service account that may act as one member of a cluster. It does
// nothing if access control is disabled, or if the principal already has that role. An existing
// principal that is disabled or lacks the role causes an error and is not changed.
func (a *app) ensureMemberPrincipal(ctx context.Context, principal, cluster, member string) error {
	body, err := a.fetchAccess(ctx)
	if err != nil || body.AccessControlDisabled {
		return err
	}
	role := api.Grant{Role: "cluster:" + cluster, Member: member}
	request := api.PrincipalRequest{
		Kind:   access.KindServiceAccount,
		Roles:  []api.Grant{role},
		By:     a.by,
		Reason: "member of " + cluster,
	}
	for i := range body.Principals {
		if p := &body.Principals[i]; p.Name == principal {
			if slices.Contains(p.Roles, role) && !p.Disabled {
				return nil
			}
			if p.Disabled {
				return fmt.Errorf("the account %s already exists, but is disabled. If member %s should use "+
					"this account, run `witnessctl access enable %[1]s --reason TEXT`",
					principal, member)
			}
			return fmt.Errorf("the account %[1]s already exists, but cannot act as member %[2]s of cluster %[3]s. If "+
				"that member should use this account, run `witnessctl access grant %[1]s cluster:%[3]s --member "+
				"%[2]s --reason TEXT`",
				principal, member, cluster)
		}
	}
	return a.send(ctx, putCall(apiPath("access", "principals", principal), request), nil)
}
