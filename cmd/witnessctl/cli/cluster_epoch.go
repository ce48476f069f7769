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

// epochFlags say where a machine keeps what it knows of epochs.
type epochFlags struct{ member, file, keys, seen string }

func (f *epochFlags) flags(c *cobra.Command) {
	c.Flags().StringVar(&f.member, "member", "", "member on this machine (required)")
	c.Flags().StringVar(&f.file, "file", "", "where the token is (default: /run/quorate/CLUSTER.token)")
	_ = c.MarkFlagRequired("member")
	f.memory(c)
}

func (f *epochFlags) memory(c *cobra.Command) {
	c.Flags().StringVar(&f.keys, "keys", "/etc/quorate/keys.json", "public keys of the witnesses, a `FILE` from: witnessctl audit keys -o json")
	c.Flags().StringVar(&f.seen, "seen", "/var/lib/quorate/epochs.json", "where the highest epoch of each cluster is remembered")
}

func (f *epochFlags) path(cluster string) string {
	return cmp.Or(f.file, "/run/quorate/"+url.PathEscape(cluster)+".token")
}

// check checks a token, and that no higher epoch has been seen.
func (f *epochFlags) check(cluster string, verify func([]epoch.Key, epoch.Want) (*epoch.Token, error)) (*epoch.Token, error) {
	raw, err := os.ReadFile(f.keys)
	if err != nil {
		return nil, fmt.Errorf("without the keys of the witnesses nothing can be checked: %w", err)
	}
	keys, err := epoch.ReadKeys(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.keys, err)
	}
	t, err := verify(keys, epoch.Want{Cluster: cluster, Holder: f.member})
	if err == nil {
		err = epoch.Seen(f.seen).Raise(cluster, t.Epoch)
	}
	if errors.Is(err, epoch.ErrForged) || errors.Is(err, epoch.ErrStale) || errors.Is(err, epoch.ErrOther) {
		return nil, &exitError{ExitRefused, err}
	}
	return t, err
}

func (a *app) epochCommand() command {
	return command{
		use: "epoch", short: "Prove that this machine holds a cluster, before something is mounted or started",
		example: "  witnessctl epoch get demo --member pg1\n  witnessctl epoch verify demo --member pg1",
		sub: []command{
			{
				use: "get CLUSTER", args: cobra.ExactArgs(1), flags: a.getEpoch, short: "Fetch a signed token for the holder of a cluster",
				long: `get asks the witnesses for a token that says that the member holds the cluster now,
checks it, and writes it to a file. Only the present holder is given one: not a
holder whose lease is dead, or whose machine is being powered off. It is good for
some seconds, on this machine, until its next start.`,
				example: "  witnessctl epoch get demo --member pg1\n  witnessctl epoch get demo --member pg1 --wait 30s --file /run/demo.token",
			},
			a.verifyEpochCommand(),
			{
				use: "admit CLUSTER TOKEN", args: cobra.ExactArgs(2), flags: a.admitEpoch, short: "Refuse a writer whose epoch is over, without any witness",
				long: `admit is for the machine that is written to. It succeeds if the token that a writer shows was
signed by a witness for this cluster, and no higher epoch has been seen here. It remembers the
epoch. witness-agent gives its hooks and commands the token as QUORATE_EPOCH_TOKEN.

Exit codes of its own:
  0  no later holder has been here
  1  the files cannot be read
  2  the token is of an earlier epoch, forged, or for another cluster`,
				example: "  witnessctl epoch admit backup \"$QUORATE_EPOCH_TOKEN\"",
			},
		},
	}
}

func (a *app) verifyEpochCommand() command {
	return command{
		use: "verify CLUSTER", args: cobra.ExactArgs(1), flags: a.verifyEpoch, short: "Check the token of this machine, without any witness",
		long: `verify succeeds if the token was signed by a witness, is for this cluster and
member, was fetched on this machine since its last start some seconds ago, and no
higher epoch has been seen here. Use it in front of what only the holder may do.

Exit codes of its own:
  0  the member holds the cluster
  1  the files cannot be read
  2  the token is stale, forged, or for something else`,
		example: "  witnessctl epoch verify demo --member pg1\n  witnessctl epoch verify demo --member pg1 --file /run/demo.token -o json",
	}
}

func (a *app) getEpoch(c *cobra.Command) action {
	var f epochFlags
	var wait time.Duration
	f.flags(c)
	c.Flags().DurationVar(&wait, "wait", 0, "how long to ask again while the member does not hold the cluster")
	return func(ctx context.Context, args []string) error {
		r, err := a.fetchToken(ctx, args[0], f.member, wait)
		if err != nil {
			return err
		}
		t, err := f.check(args[0], r.Check)
		if err != nil {
			return err
		}
		if err := r.Save(f.path(args[0])); err != nil {
			return err
		}
		return a.printToken(t)
	}
}

// askPause is between two questions whether a member holds by now.
const askPause = 500 * time.Millisecond

func (a *app) fetchToken(ctx context.Context, cluster, member string, wait time.Duration) (*epoch.Receipt, error) {
	until := time.Now().Add(wait)
	for {
		r, err := epoch.Ask() // before the question, or the token could be older than it seems
		if err != nil {
			return nil, err
		}
		var body api.EpochBody
		err = a.get(ctx, path("clusters", cluster, "token"), url.Values{"member": {member}, "nonce": {r.Nonce}}, &body)
		if err == nil {
			r.Token = body.Token
			return r, nil
		}
		again := codeOf(err) == api.CodeRefused || codeOf(err) == api.CodeNoQuorum
		if !again || time.Now().Add(askPause).After(until) {
			return nil, err
		}
		if !retry.Sleep(ctx, askPause) {
			return nil, ctx.Err()
		}
	}
}

func (a *app) verifyEpoch(c *cobra.Command) action {
	var f epochFlags
	f.flags(c)
	return func(_ context.Context, args []string) error {
		r, err := epoch.Load(f.path(args[0]))
		if err != nil {
			return err
		}
		t, err := f.check(args[0], r.Check)
		if err != nil {
			return err
		}
		return a.printToken(t)
	}
}

func (a *app) admitEpoch(c *cobra.Command) action {
	var f epochFlags
	f.memory(c)
	return func(_ context.Context, args []string) error {
		t, err := f.check(args[0], func(keys []epoch.Key, want epoch.Want) (*epoch.Token, error) {
			return epoch.Verify(args[1], keys, want)
		})
		if err != nil {
			return err
		}
		return a.print(t, func(w io.Writer) {
			fmt.Fprintf(w, "%s is admitted: no later epoch of %s than %d has been seen here\n", t.Holder, t.Cluster, t.Epoch)
		})
	}
}

func (a *app) printToken(t *epoch.Token) error {
	return a.print(t, func(w io.Writer) {
		fmt.Fprintf(w, "%s on %s holds %s in epoch %d, says %s\n", t.Holder, t.Host, t.Cluster, t.Epoch, t.Witness)
	})
}
