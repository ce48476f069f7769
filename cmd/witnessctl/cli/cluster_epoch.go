package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/epoch"
)

// epochFlags holds the flags of the `epoch` commands: the name of the member, and the paths of the
// token, the witnesses' public keys and the state file.
//
// The epoch of a cluster increases with every promotion. An epoch token is a statement, signed by a
// witness, that a member is the primary in an epoch.
type epochFlags struct{ member, file, keys, stateFile string }

// addFlags defines the flags for a command that runs on a cluster member.
func (f *epochFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&f.member, "member", "", "name of the cluster member on this machine (required)")
	c.Flags().StringVar(&f.file, "file", "", "path of the token file (default: /run/quorate/CLUSTER.token)")
	_ = c.MarkFlagRequired("member")
	f.addVerificationFlags(c)
}

// addVerificationFlags defines the flags that every verification of a token needs.
func (f *epochFlags) addVerificationFlags(c *cobra.Command) {
	c.Flags().StringVar(&f.keys, "keys", "/etc/quorate/keys.json",
		"`FILE` with the witnesses' public keys, as printed by 'witnessctl audit keys -o json'")
	c.Flags().StringVar(&f.stateFile, "state-file", "/var/lib/quorate/epochs.json",
		"file that stores the highest epoch (promotion number) seen for each cluster. Tokens with a lower epoch are "+
			"rejected")
}

// tokenPath returns the path of the token file for a cluster.
func (f *epochFlags) tokenPath(cluster string) string {
	return cmp.Or(f.file, "/run/quorate/"+url.PathEscape(cluster)+".token")
}

// verifyAndAdvance verifies a token with the witnesses' public keys, and records its epoch in the
// state file. It rejects a token whose epoch is lower than one that this machine has seen, so that
// a former primary cannot act after a failover. A forged, stale or mismatched token exits with
// ExitRefused.
func (f *epochFlags) verifyAndAdvance(
	cluster string, verify func([]epoch.Key, epoch.Expected) (*epoch.Token, error),
) (*epoch.Token, error) {
	raw, err := os.ReadFile(f.keys)
	if err != nil {
		return nil, fmt.Errorf("cannot read the public keys of the witnesses. "+
			"Create the file with `witnessctl audit keys -o json`. Cause: %w", err)
	}
	keys, err := epoch.ParseKeys(raw)
	if err != nil {
		return nil, fmt.Errorf("cannot load the public keys of the witnesses from %s: %w", f.keys, err)
	}
	t, err := verify(keys, epoch.Expected{Cluster: cluster, Primary: f.member})
	if err == nil {
		err = epoch.HighWaterFile(f.stateFile).Advance(cluster, t.Epoch)
	}
	if errors.Is(err, epoch.ErrForged) || errors.Is(err, epoch.ErrStale) || errors.Is(err, epoch.ErrMismatch) {
		return nil, &exitError{ExitRefused, err}
	}
	return t, err
}

func (a *app) epochCommand() command {
	return command{
		use: "epoch", short: "Fetch and verify signed tokens that prove which node is the current primary",
		example: "  witnessctl epoch get demo --member pg1\n  witnessctl epoch verify demo --member pg1",
		sub: []command{
			{
				use:   "get CLUSTER",
				args:  cobra.ExactArgs(1),
				flags: a.getEpoch,
				short: "Fetch a signed token as proof that this machine is the primary",
				long: `Asks a witness for a signed token, which states that the cluster member on this machine
(--member) is the current primary. The command verifies the token and writes it to a file.
A primary gets no token if its lease has expired or its host is being fenced. The token
is valid only on this machine. It expires after a few seconds, or when the machine
reboots.`,
				example: "  witnessctl epoch get demo --member pg1\n" +
					"  witnessctl epoch get demo --member pg1 --wait 30s --file /run/demo.token",
			},
			a.verifyEpochCommand(),
			{
				use:   "admit CLUSTER TOKEN",
				args:  cobra.ExactArgs(2),
				flags: a.admitEpoch,
				short: "Check a node's signed token, so that you can reject writes from a former primary",
				long: `Use this command to protect a shared system, such as a backup server, from a former primary
that keeps writing after a failover. Run it on that system before you accept a write.

TOKEN comes from the node that wants to write. It is a statement, signed by a witness, that
this node was promoted to primary of CLUSTER. witness-agent passes the token to your
commands and hooks on the primary, in the environment variable QUORATE_EPOCH_TOKEN. Make
those commands and hooks send the token with each write.

Each token contains an epoch, a number that increases with every promotion. This command
remembers the highest epoch that it has accepted, and rejects tokens with a lower epoch.
After the command has accepted a token from the new primary, it rejects the former
primary. The command does not contact the witnesses.

Exit codes of this command:
  0  accept the write: the token is valid, and this machine has seen no newer primary
  1  an error occurred, such as an unreadable --keys file or --state-file
  2  reject the write: the token is from a former primary, forged, or for another cluster`,
				example: "  witnessctl epoch admit backup \"$QUORATE_EPOCH_TOKEN\"",
			},
		},
	}
}

func (a *app) verifyEpochCommand() command {
	return command{
		use:   "verify CLUSTER",
		args:  cobra.ExactArgs(1),
		flags: a.verifyEpoch,
		short: "Use a saved, signed token to verify that this machine is the primary",
		long: `Run this command before an action that only the primary may take, such as mounting a volume.

First run "witnessctl epoch get". It asks a witness for a token, which is a signed statement
that this machine is the primary, and saves the token in a file. "epoch verify" then checks
that file without contacting the witnesses. The check passes if all of these are true:
  - A witness signed the token for this cluster and for the node named in --member.
  - The token has not expired. A token expires a few seconds after "epoch get" requests it.
  - The token was requested on this machine, and after the machine's last reboot.
  - This machine has not already seen a token from a newer primary.

Exit codes of this command:
  0  this machine is the primary
  1  an error occurred, such as an unreadable token file or --keys file
  2  the token is outdated, forged, or for another cluster or node`,
		example: "  witnessctl epoch verify demo --member pg1\n" +
			"  witnessctl epoch verify demo --member pg1 --file /run/demo.token -o json",
	}
}

// getEpoch defines the flags of `epoch get` and returns its action, which fetches a token, verifies
// it, and saves it to the token file.
func (a *app) getEpoch(c *cobra.Command) action {
	var f epochFlags
	var wait time.Duration
	f.addFlags(c)
	c.Flags().DurationVar(&wait, "wait", 0, "how long to wait for the member to become the primary")
	return func(ctx context.Context, args []string) error {
		r, err := a.fetchToken(ctx, args[0], f.member, wait)
		if err != nil {
			return err
		}
		t, err := f.verifyAndAdvance(args[0], r.Check)
		if err != nil {
			return err
		}
		if err := r.Save(f.tokenPath(args[0])); err != nil {
			return err
		}
		return a.printToken(t)
	}
}

// tokenRetryInterval is the time between two requests for a token.
const tokenRetryInterval = 500 * time.Millisecond

// fetchToken requests a token that names member as the primary. It returns a receipt, which holds
// the token together with the nonce and the time of the request, so that the age of the token can
// be checked later. While the member is not the primary or the witnesses have no quorum, it retries
// for up to wait.
func (a *app) fetchToken(ctx context.Context, cluster, member string, wait time.Duration) (*epoch.Receipt, error) {
	until := time.Now().Add(wait)
	for {
		// The receipt is created before the request. Otherwise the token could be older than it
		// seems.
		receipt, err := epoch.NewReceipt()
		if err != nil {
			return nil, err
		}
		var body api.EpochTokenBody
		err = a.get(ctx, apiPath("clusters", cluster, "token"),
			url.Values{"member": {member}, "nonce": {receipt.Nonce}}, &body)
		if err == nil {
			receipt.Token = body.Token
			return receipt, nil
		}
		shouldRetry := apiErrorCode(err) == api.CodeRefused || apiErrorCode(err) == api.CodeNoQuorum
		if !shouldRetry || time.Now().Add(tokenRetryInterval).After(until) {
			return nil, err
		}
		if !retry.Sleep(ctx, tokenRetryInterval) {
			return nil, ctx.Err()
		}
	}
}

// verifyEpoch defines the flags of `epoch verify` and returns its action, which verifies the saved
// token without contacting a witness.
func (a *app) verifyEpoch(c *cobra.Command) action {
	var f epochFlags
	f.addFlags(c)
	return func(_ context.Context, args []string) error {
		r, err := epoch.LoadReceipt(f.tokenPath(args[0]))
		if err != nil {
			return err
		}
		t, err := f.verifyAndAdvance(args[0], r.Check)
		if err != nil {
			return err
		}
		return a.printToken(t)
	}
}

// admitEpoch defines the flags of `epoch admit` and returns its action, which verifies a token that
// a writer on another machine has presented. It contacts no witness.
func (a *app) admitEpoch(c *cobra.Command) action {
	var f epochFlags
	f.addVerificationFlags(c)
	return func(_ context.Context, args []string) error {
		t, err := f.verifyAndAdvance(args[0], func(keys []epoch.Key, want epoch.Expected) (*epoch.Token, error) {
			return epoch.Verify(args[1], keys, want)
		})
		if err != nil {
			return err
		}
		return a.print(t, func(w io.Writer) {
			fmt.Fprintf(w, "%s is the latest known primary of %s (epoch %d). You can accept its "+
				"write.\n", t.Primary, t.Cluster, t.Epoch)
		})
	}
}

func (a *app) printToken(t *epoch.Token) error {
	return a.print(t, func(w io.Writer) {
		fmt.Fprintf(w, "%s on %s is the primary of %s in epoch %d (signed by %s)\n",
			t.Primary, t.Host, t.Cluster, t.Epoch, t.Witness)
	})
}
