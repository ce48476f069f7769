package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
)

const siteFailoverChoices = `  sync          Turn on Patroni's synchronous_mode (recommended). This option
                has the fastest failover and loses no acknowledged commit.
                Every commit waits for one round trip to the standby.

  watchdog      Use a hardware watchdog on every host, which resets a primary that
                is cut off. The failover takes about as long as Patroni's ttl
                setting. Commits that the standby has not received are lost.

  lease-expiry  Assume that the primary has stepped down when its lease expires,
                as Patroni with etcd does. If Patroni hangs during a network
                partition, there are two primaries (split-brain).

  manual        Do not fail over until an operator confirms that the old
                primary is off.`

// noEvidenceMessage explains why a cluster needs a choice of site failover. Its format argument is
// the name of the cluster.
const noEvidenceMessage = `%s would stay down after a site failure.
The cluster has no synchronous_mode and no watchdog.
A site failure also makes the BMCs at that site unreachable. The witnesses then cannot
power off the old primary, and need another way to prevent split-brain. The choices are:

` + siteFailoverChoices + "\n"

// siteFailoverOutcomes describes the effect of each choice after the script has run on every host.
var siteFailoverOutcomes = map[adopt.SiteFailover]string{
	adopt.FailoverSync:     "automatic, based on synchronous replication",
	adopt.FailoverWatchdog: "automatic, based on the watchdog.\nThe watchdog of each host is verified in step 2 below",
	adopt.FailoverLeaseExpiry: "automatic, but carries a risk.\nQuorate ASSUMES that Patroni demotes the old " +
		"primary when the leader " +
		"key expires.\nIf Patroni hangs while PostgreSQL keeps running, a failover can cause split-brain.\nTo avoid " +
		"that risk, use --site-failover sync or watchdog",
	adopt.FailoverManual: "manual. An operator must verify that the old primary is off and run `witnessctl fence " +
		"confirm-off HOST`",
}

// checkPatroniFlags rejects invalid flags before any file is read or any prompt is shown.
func (o *adoptOptions) checkPatroniFlags() error {
	choice := adopt.SiteFailover(o.siteFailover)
	if choice != "" && !slices.Contains(adopt.SiteFailovers, choice) {
		return fmt.Errorf("invalid --site-failover %q. Use sync, watchdog, lease-expiry or manual", choice)
	}
	return o.checkFencingFlags()
}

// checkFencingFlags rejects an unknown --fencing mode, and --bmc in combination with self-fencing.
func (o *adoptOptions) checkFencingFlags() error {
	switch {
	case !slices.Contains([]string{"", cluster.FencingRequired, cluster.FencingSelf}, o.fencing):
		return fmt.Errorf("invalid --fencing %q. Use `--fencing required` if the hosts have a BMC. Otherwise, "+
			"use `--fencing self`", o.fencing)
	case o.fencing == cluster.FencingSelf && len(o.bmcs) > 0:
		return errors.New("--fencing self is for hosts without a BMC, so it cannot be combined with --bmc. " +
			"Remove --bmc or --fencing")
	}
	return nil
}

// decideSiteFailover sets found.SiteFailover, which determines how the witnesses know that the old
// primary has stopped when its whole site fails.
//
// The flag takes precedence, then the choice of an earlier run, and then the evidence that the
// cluster already has (synchronous replication or a watchdog). Otherwise the operator must choose,
// because neither an assumption nor a manual failover may become a silent default. configured is
// nil for a new cluster.
func (a *app) decideSiteFailover(o *adoptOptions, found *adopt.Cluster, configured *cluster.ClusterSpec) error {
	choice := adopt.SiteFailover(o.siteFailover)
	if choice == "" && configured != nil {
		choice = adopt.ConfiguredFailover(configured)
	}
	if choice == "" && found.SiteFailover == "" {
		name := found.Config.Clusters[0].Name
		if !isTerminal(a.stdin) {
			return fmt.Errorf(noEvidenceMessage+"\nNothing was changed. Run the command again with --site-failover "+
				"and one of these choices", name)
		}
		var err error
		if choice, err = a.promptSiteFailover(name); err != nil {
			return err
		}
	}
	found.SetSiteFailover(choice)
	return nil
}

// promptSiteFailover explains the choices and prompts until the operator types a valid one. There
// is no default.
func (a *app) promptSiteFailover(name string) (adopt.SiteFailover, error) {
	a.printProgress(noEvidenceMessage, name)
	for {
		answer, err := a.promptLine("Site failover (sync, watchdog, lease-expiry, manual): ", false)
		if err != nil {
			return "", err
		}
		if choice := adopt.SiteFailover(strings.TrimSpace(answer)); slices.Contains(adopt.SiteFailovers, choice) {
			return choice, nil
		}
	}
}

// updatePolicy applies the site failover and the fencing mode that this run has chosen to a cluster
// that was configured before. All other settings of that cluster are kept. If fast failover is not
// enabled there, it adds a note to found.
func (a *app) updatePolicy(ctx context.Context, found *adopt.Cluster) error {
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return err
	}
	adopted := &found.Config.Clusters[0]
	spec := current.Config.Cluster(adopted.Name)
	if spec == nil {
		return fmt.Errorf("cluster %s was removed while this command was running. Run the command again", adopted.Name)
	}
	found.SiteFailover.Apply(spec)
	if adopted.Fencing != "" {
		spec.Fencing = adopted.Fencing
	}
	if spec.FastFailover == cluster.FastFailoverOff || spec.FastFailover == cluster.FastFailoverObserve {
		found.Notes = append(found.Notes,
			fmt.Sprintf("cluster %s keeps its existing setting `fast_failover: %s`. "+
				"A failover therefore waits for Patroni's leader key to expire. "+
				"For a faster failover, set `fast_failover: on` with `witnessctl apply`",
				spec.Name, spec.FastFailover))
	}
	change := &witness.Config{Clusters: []cluster.ClusterSpec{*spec}}
	_, err = a.patchConfig(ctx, change, current.Version, buildQuery("by", a.by, "file", "adopted"))
	return err
}
