package cli

import "github.com/spf13/cobra"

// adoptOptions is what `witnessctl cluster adopt` is told.
type adoptOptions struct {
	sources   []string          // of Patroni: files and folders, or the URL of a REST API
	bmcs      map[string]string // URL with a user, by host
	namespace string
	dry       bool

	corosync, algorithm, by string
}

func adoptCommand(a *app) *cobra.Command {
	o := &adoptOptions{}
	c := &cobra.Command{
		Use: "adopt FILE...|URL", Short: "Declare a cluster that runs already, from its own configuration",
		Long: `adopt reads what a Patroni cluster says of itself: one configuration file of each
member, a folder of them, or the REST API of any member. It asks for the BMC of each
host and its password, declares the cluster, has the witnesses test the BMCs, and
writes a script: each host runs it once, and its Patroni uses the witnesses. Without
a terminal the passwords are the lines of standard input, in the order of the hosts.

With --corosync it reads corosync.conf instead. A BMC may be left out there, where
Pacemaker has fence agents of its own. It signs the certificate of the cluster, and
the script makes the witnesses its quorum device: each node runs it once. What
excludes one, such as two_node, is taken out.`,
		Example: "  witnessctl cluster adopt http://10.0.1.21:8008\n  witnessctl cluster adopt pg1.yml pg2.yml --bmc pg1=https://fence@10.0.1.121 --bmc pg2=https://fence@10.0.2.121\n  witnessctl cluster adopt --corosync /etc/corosync/corosync.conf",
		Args: func(c *cobra.Command, args []string) error {
			if o.corosync != "" {
				return cobra.NoArgs(c, args)
			}
			return cobra.MinimumNArgs(1)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if o.corosync != "" {
				return a.adoptCorosync(c.Context(), o)
			}
			o.sources = args
			return a.adoptPatroni(c.Context(), o)
		},
	}
	c.Flags().StringToStringVar(&o.bmcs, "bmc", nil, "HOST=https://USER@ADDRESS for Redfish, or ipmi://USER@ADDRESS; what is missing is asked for")
	c.Flags().StringVar(&o.namespace, "namespace", "", "Patroni's namespace, which its REST API does not tell (default service)")
	c.Flags().BoolVar(&o.dry, "dry-run", false, "print the declaration, with --corosync the new corosync.conf too; change nothing")
	c.Flags().StringVar(&o.corosync, "corosync", "", "corosync.conf of a node; - reads standard input")
	c.Flags().StringVar(&o.algorithm, "algorithm", "ffsplit", "of the quorum device: ffsplit, or lms if more than half of the nodes may fail")
	c.Flags().StringVar(&o.by, "by", defaultBy(), "who asks, for the record")
	return c
}
