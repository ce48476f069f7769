package galera

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// maxCleanupPause is the longest time between two attempts of a cleanup that keeps failing.
const maxCleanupPause = time.Minute

// clearBootstrapScript removes the variable _WSREP_NEW_CLUSTER, which galera_new_cluster leaves behind
// if it is killed. With that variable, each start of the server bootstraps a new primary component.
//
// Older packages set the variable in systemd's environment. Newer ones write it to an environment file
// of the unit, whose path depends on the version. Debian's MariaDB 10.11.18 uses
// /run/mysqld/wsrep-new-cluster, and 10.11.19 and 11.8.9 use /run/mariadb-wsrep-new-cluster.
const clearBootstrapScript = `systemctl unset-environment _WSREP_NEW_CLUSTER; ` +
	`files=$(systemctl show --property=EnvironmentFiles --value mariadb); ` +
	`for file in $files; do case $file in /*wsrep-new-cluster) rm -f "$file";; esac; done`

// runWithCleanup runs a start command or a bootstrap command. The cleanup before the command keeps a
// start from becoming a bootstrap. The cleanup that it requests afterwards does the same for an automatic
// restart by systemd.
func (n *Node) runWithCleanup(ctx context.Context, argv []string) error {
	n.commandMu.Lock()
	defer n.commandMu.Unlock()
	if err := n.cleanUpBootstrap(ctx); err != nil {
		return err
	}
	_, err := runCommand(ctx, argv)
	select {
	case n.cleanupRequests <- struct{}{}:
	default:
	}
	return err
}

// runCleanups cleans up at once, because the previous agent process may have been killed together with its
// bootstrap command, and again after each command. It runs in the background, so that the agent can claim
// the vote while systemd does not respond.
func (n *Node) runCleanups(ctx context.Context, log *slog.Logger) {
	for {
		n.retryCleanup(ctx, log)
		select {
		case <-n.cleanupRequests:
		case <-ctx.Done():
			return
		}
	}
}

// retryCleanup repeats the cleanup until it succeeds, and logs the first failure.
func (n *Node) retryCleanup(ctx context.Context, log *slog.Logger) {
	for pause := commandPause; ; pause = retry.Backoff(pause, maxCleanupPause) {
		n.commandMu.Lock()
		err := n.cleanUpBootstrap(ctx)
		n.commandMu.Unlock()
		if err == nil || ctx.Err() != nil {
			return
		}
		if isFirstFailure := pause == commandPause; isFirstFailure {
			log.Warn("the agent cannot check whether the next start of MariaDB would bootstrap a cluster. "+
				"It will try again", "err", err)
		}
		retry.Sleep(ctx, pause)
	}
}

// cleanUpBootstrap removes what a killed bootstrap command has left. It does nothing with custom commands.
func (n *Node) cleanUpBootstrap(ctx context.Context) error {
	if n.cleanupCommand == nil {
		return nil
	}
	_, err := runCommand(ctx, n.cleanupCommand)
	return err
}
