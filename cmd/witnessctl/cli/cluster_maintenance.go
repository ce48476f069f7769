package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

const maintenancePollInterval = 200 * time.Millisecond

func (a *app) pauseCommand() command {
	return command{
		use: "pause CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: reasonCheckedLater,
		flags: a.setMaintenance("pause"), short: "Pause automatic failover for maintenance (clusters managed by " +
			"witness-agent)",
		long: `Pause automatic failover of a cluster that is managed by witness-agent. This works like
"patronictl pause". You can then stop, restart and reconfigure the servers. During the
pause, the agent does not start servers or repair replication, and no host is fenced
automatically. A switchover is still possible.

Do not stop witness-agent on the primary's host. Even during the pause, the agent must
renew the lease (the primary's time-limited right to accept writes). If you
restart the database server on the primary, the agent checks the server's data and then
makes it writable again.

The command returns when every running agent has confirmed the pause. A paused cluster is
in maintenance mode.

` + exitHelp,
		example: "  witnessctl cluster pause shop --reason 'upgrade MariaDB'",
	}
}

func (a *app) resumeCommand() command {
	return command{
		use: "resume CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: reasonCheckedLater,
		flags: a.setMaintenance("resume"), short: "Resume automatic failover after maintenance (clusters managed by " +
			"witness-agent)",
		long: `Allow automatic failover again. On each host, the agent starts the database server if it
is stopped. If the primary's database server does not start within the cluster's lease TTL
(the ttl value in "witnessctl cluster show"), a replica is promoted.

` + exitHelp,
		example: "  witnessctl cluster resume shop --reason 'the upgrade is finished'",
	}
}

// setMaintenance returns the flag definition and the action of `cluster pause` or `cluster resume`.
// verb is "pause" or "resume". The action changes the mode and waits until the agents have
// confirmed it.
func (a *app) setMaintenance(verb string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		timeout := c.Flags().Duration("timeout", 30*time.Second, "how long to wait for the agents to confirm the "+
			"change of maintenance mode")
		return func(ctx context.Context, args []string) error {
			var response api.MaintenanceResponse
			request := postCall(apiPath("clusters", args[0], verb), api.MaintenanceRequest{By: a.by, Reason: a.reason})
			if err := a.send(ctx, request.asRepeatable(), &response); err != nil {
				return err
			}
			if err := a.waitForAgents(ctx, &response, *timeout); err != nil {
				return err
			}
			return a.print(&response, func(w io.Writer) {
				if response.Maintenance {
					writeLinesf(w, "Cluster %s is in maintenance mode. It does not fail over until you run "+
						"`witnessctl cluster resume %[1]s`.\n", args[0])
				} else {
					writeLinesf(w, "Cluster %s is no longer in maintenance mode. "+
						"Check its health with `witnessctl cluster show %[1]s`.\n", args[0])
				}
			})
		}
	}
}

// waitForAgents polls the cluster until every member whose agent is connected has reported the new
// maintenance mode. It returns an error after the timeout.
func (a *app) waitForAgents(ctx context.Context, change *api.MaintenanceResponse, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for attempt := 0; ; attempt++ {
		var body struct{ Cluster adminapi.ClusterView }
		if err := a.get(ctx, apiPath("clusters", change.Cluster), buildQuery("consistent", "true"), &body); err != nil {
			return err
		}
		var waiting []string
		for _, m := range body.Cluster.Members {
			if m.Role != api.RoleAbsent && m.Maintenance != change.Maintenance {
				waiting = append(waiting, m.Name)
			}
		}
		if len(waiting) == 0 {
			return nil
		}
		names := strings.Join(waiting, ", ")
		if attempt == 0 {
			a.printProgress("waiting for the agents to confirm the change of maintenance mode. Members: %s", names)
		}
		if time.Now().After(deadline) || !retry.Sleep(ctx, maintenancePollInterval) {
			mode := "off"
			if change.Maintenance {
				mode = "on"
			}
			return fmt.Errorf("maintenance mode is now %s for cluster %s, but some agents have not confirmed the "+
				"change. No confirmation came from: %s. Check that witness-agent is running there, and then repeat "+
				"the command",
				mode, change.Cluster, names)
		}
	}
}
