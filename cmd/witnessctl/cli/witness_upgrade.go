package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	release "github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

const (
	upgradePollInterval = 2 * time.Second
	// installTimeout is how long an appliance may take to write and verify the update.
	installTimeout = 3 * time.Minute
	// shutdownGracePeriod is the time after the installation by which the old version has certainly
	// stopped.
	shutdownGracePeriod = 2 * time.Minute
)

// rollingUpgrade is one run of `witnessctl appliance upgrade`. It upgrades one witness at a time,
// and continues only while the witness cluster can tolerate a failure, so that it keeps its quorum.
type rollingUpgrade struct {
	*app
	image          []byte
	version        string
	witnessTimeout time.Duration // witnessTimeout is how long one witness may take to vote again.
	retryTimeout   time.Duration // retryTimeout is how long transient errors, such as an election, are retried.
	pollInterval   time.Duration // pollInterval is the time between two status queries.
}

// upgradeResult records the upgrade of one witness.
type upgradeResult struct {
	Name            string `json:"name"`
	Version         string `json:"version"`
	PreviousVersion string `json:"previous_version"`
}

func (a *app) upgradeCommand() command {
	return command{
		use:     "upgrade --image FILE [NAME]...",
		args:    cobra.ArbitraryArgs,
		changes: reasonOptional,
		flags:   a.upgradeAll,
		short:   "Perform a rolling upgrade of witness appliances",
		long: `Installs a signed update on one witness at a time, and on the Raft leader last. After it
has updated a witness, the command waits until that witness runs the new version and is
back in the quorum. It also waits until the witness cluster can tolerate a failure again.

Each appliance verifies the signature and refuses older versions. An appliance that does
not become healthy with the new version rolls back automatically, and the upgrade stops.

If the witnesses are electing a Raft leader or are briefly unreachable, the command waits.
If the command is interrupted, run it again. Witnesses that already run the new version are skipped.`,
		example: "  witnessctl appliance upgrade --image quorate-amd64.update\n" +
			"  witnessctl appliance upgrade --image quorate-amd64.update w2",
	}
}

// upgradeAll defines the flags of `appliance upgrade` and returns its action, which reads the
// update file, upgrades the witnesses, and prints those that were upgraded, even after an error.
func (a *app) upgradeAll(c *cobra.Command) action {
	var file string
	u := &rollingUpgrade{app: a, pollInterval: upgradePollInterval}
	c.Flags().StringVar(&file, "image", "", "signed update file, as built by 'make image'")
	c.Flags().DurationVar(&u.witnessTimeout, "timeout", 40*time.Minute,
		"time limit for upgrading one witness. Allow enough time for three attempts to boot the new version")
	c.Flags().DurationVar(&u.retryTimeout, "wait", 5*time.Minute,
		"maximum time to wait until it is safe to restart the next witness (without losing the quorum)")
	_ = c.MarkFlagRequired("image")
	return func(ctx context.Context, names []string) error {
		var err error
		if u.image, err = os.ReadFile(file); err != nil {
			return err
		}
		r, err := release.ReadRelease(bytes.NewReader(u.image))
		if err != nil {
			return fmt.Errorf("cannot use the update file %s: %w", file, err)
		}
		u.version = r.Version
		done, err := u.run(ctx, names)
		return errors.Join(err, a.print(done, func(w io.Writer) {
			for _, d := range done {
				fmt.Fprintf(w, "%s now runs %s (previously %s)\n", d.Name, d.Version, d.PreviousVersion)
			}
		}))
	}
}

// run upgrades the named witnesses one at a time, or all witnesses if names is empty. It returns
// the witnesses that it has upgraded.
func (u *rollingUpgrade) run(ctx context.Context, names []string) ([]upgradeResult, error) {
	done := []upgradeResult{}
	// If no witness responds at the start, the address is probably wrong, so there is no point in
	// waiting.
	if _, err := u.fetchStatus(ctx); isNonAPIError(err) {
		return done, err
	}
	for {
		var m *adminapi.WitnessInfo
		err := u.retryTransient(ctx, func() (err error) {
			m, err = u.installOnNextWitness(ctx, names, done)
			return err
		})
		if err != nil || m == nil {
			return done, err
		}
		if err := u.awaitUpgraded(ctx, m.Name); err != nil {
			return done, err
		}
		done = append(done, upgradeResult{m.Name, u.version, m.Version})
	}
}

func (u *rollingUpgrade) runsNewVersion(m adminapi.WitnessInfo) bool {
	return release.NormalizeVersion(m.Version) == u.version
}

// fetchStatus returns the current status of the witnesses, and updates their addresses in
// client.yaml.
func (u *rollingUpgrade) fetchStatus(ctx context.Context) (*adminapi.StatusBody, error) {
	s, err := fetchJSON[adminapi.StatusBody](ctx, u.app, "/v1/status")
	if err == nil {
		u.saveWitnessAddresses(s.Witnesses)
	}
	return s, err
}

// awaitUpgraded waits until the named witness runs the new version and votes, and the witness
// cluster can tolerate a failure again.
func (u *rollingUpgrade) awaitUpgraded(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, u.witnessTimeout)
	defer cancel()
	for began := time.Now(); ; {
		if s, err := u.fetchStatus(ctx); err == nil {
			if done, err := u.checkUpgraded(s, name, time.Since(began)); done || err != nil {
				return err
			}
		}
		if !retry.Sleep(ctx, u.pollInterval) {
			return fmt.Errorf("the upgrade stopped after waiting %s for witness %s. The witness has not rejoined "+
				"with version %s, or the witness cluster is not healthy yet. The remaining witnesses were not "+
				"upgraded. Check `witnessctl status` and the witness's console, and then run the command again",
				u.witnessTimeout, name, u.version)
		}
	}
}

// checkUpgraded reports whether the upgrade of the named witness is complete. elapsed is the time
// since the installation. It returns an error if the witness is healthy but runs another version
// long after the old one must have stopped, which means that the upgrade failed or was rolled back.
func (u *rollingUpgrade) checkUpgraded(
	status *adminapi.StatusBody, name string, elapsed time.Duration,
) (done bool, err error) {
	i := slices.IndexFunc(status.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name })
	if i < 0 || !status.Witnesses[i].IsHealthy() {
		return false, nil
	}
	if m := status.Witnesses[i]; !u.runsNewVersion(m) {
		if elapsed < shutdownGracePeriod {
			return false, nil
		}
		return false, fmt.Errorf("witness %s runs version %s instead of %s. "+
			"The installation failed or was rolled back. "+
			"Check the witness's console for the cause. The remaining witnesses were not upgraded",
			name, m.Version, u.version)
	}
	// A single witness can never tolerate a failure, so it only has to be the leader again.
	isSoleLeader := len(status.Witnesses) == 1 && status.Leader != ""
	canTolerateFailure := status.WitnessHealth.Status.OK()
	return status.Witnesses[i].Voter && (isSoleLeader || canTolerateFailure), nil
}

// isNonAPIError reports whether err is an error that no witness has returned, such as a network
// failure.
func isNonAPIError(err error) bool { return err != nil && apiErrorCode(err) == "" }

// permanentError marks an error that did not come from a witness, but that a retry cannot fix.
type permanentError struct{ error }

// isTransient reports whether an error may disappear after an election or a restart. That includes
// network failures, and errors from a witness without a quorum (ReadOnly), whose data may be
// outdated, unless a rule has refused the request.
func isTransient(err error) bool {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr.Code == api.CodeNoQuorum || apiErr.ReadOnly && apiErr.Code != api.CodeRefused
	}
	return err != nil && !errors.As(err, new(permanentError))
}

// retryTransient repeats step while its error is transient, for up to retryTimeout. It prints the
// error whenever it changes.
func (u *rollingUpgrade) retryTransient(ctx context.Context, step func() error) error {
	err := step()
	for began, lastPrinted := time.Now(), ""; isTransient(err); err = step() {
		if time.Since(began) >= u.retryTimeout {
			return fmt.Errorf("the upgrade stopped, because this problem was still present after %s:\n  %w\n"+
				"After you have fixed the problem, run the command again to continue", u.retryTimeout, err)
		}
		if lastPrinted != err.Error() {
			lastPrinted = err.Error()
			fmt.Fprintf(u.err, "The upgrade is blocked. Waiting up to %s for this problem to be resolved:\n  %s\n",
				u.retryTimeout, lastPrinted)
		}
		if !retry.Sleep(ctx, u.pollInterval) {
			return ctx.Err()
		}
	}
	return err
}

// selectNextWitness returns the witness to upgrade next, or nil if all are upgraded. The Raft
// leader comes last. It returns an error while a restart would be unsafe.
//
// The choice depends only on the current status, because the leader may have changed and an earlier
// run may have upgraded some witnesses.
func (u *rollingUpgrade) selectNextWitness(
	ctx context.Context, names []string, done []upgradeResult,
) (*adminapi.WitnessInfo, error) {
	status, err := u.fetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	if status.Leader == "" || status.ReadOnly {
		return nil, errors.New("the witnesses have no Raft leader")
	}
	for _, name := range names {
		if !slices.ContainsFunc(status.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name }) {
			return nil, permanentError{fmt.Errorf("witness %q does not exist", name)}
		}
	}
	var candidate *adminapi.WitnessInfo
	for _, m := range status.Witnesses {
		switch {
		case len(names) > 0 && !slices.Contains(names, m.Name):
		case !m.Alive || m.API == "":
			return nil, fmt.Errorf("witness %s is unreachable", m.Name)
		case u.runsNewVersion(m):
		case slices.ContainsFunc(done, func(d upgradeResult) bool { return d.Name == m.Name }):
			return nil, fmt.Errorf("%s was upgraded to %s, but has rolled back to %s. Check its console for the cause",
				m.Name, u.version, m.Version)
		case candidate == nil || candidate.Name == status.Leader:
			candidate = &m
		}
	}
	if candidate != nil && len(status.Witnesses) > 1 && !status.WitnessHealth.Status.OK() {
		return nil, fmt.Errorf("cannot upgrade %s now, because the witness cluster is not fully healthy. Reason: %s",
			candidate.Name, status.WitnessHealth.Reason)
	}
	return candidate, nil
}

// installOnNextWitness uploads the update to the next witness, tells that witness to install it,
// and returns the witness. It returns nil if no witness is left to upgrade.
func (u *rollingUpgrade) installOnNextWitness(
	ctx context.Context, names []string, done []upgradeResult,
) (*adminapi.WitnessInfo, error) {
	target, err := u.selectNextWitness(ctx, names, done)
	if target == nil {
		return nil, err
	}
	appliance := u.withServer(target.API)
	for offset := 0; offset < len(u.image); offset += api.UpdateChunkSize {
		err := appliance.send(ctx, apiCall{
			method:      http.MethodPut,
			path:        "/v1/update",
			query:       url.Values{"offset": {strconv.Itoa(offset)}},
			body:        u.image[offset:min(offset+api.UpdateChunkSize, len(u.image))],
			contentType: "application/octet-stream",
			wait:        time.Minute,
			isHarmless:  true,
		}, nil)
		if err != nil {
			return nil, fmt.Errorf("cannot upload the update to witness %s. Error: %w",
				target.Name, withoutServerAdvice(err))
		}
	}
	// The upload can take minutes on a slow link, and another witness may have failed in that time.
	// The checks are therefore repeated before the restart.
	if current, err := u.selectNextWitness(ctx, names, done); current == nil {
		return nil, err
	} else if current.Name != target.Name {
		return nil, fmt.Errorf("the upgrade order changed during the upload, for example because of a new Raft "+
			"leader. Witness %s must now be upgraded before %s", current.Name, target.Name)
	}
	switch err := appliance.send(ctx, apiCall{method: http.MethodPost, path: "/v1/update", wait: installTimeout},
		nil); {
	case err == nil:
		fmt.Fprintf(u.err, "%s has installed version %s and is starting it.\n", target.Name, u.version)
	case isNonAPIError(err) && !isUndelivered(err):
		// The witness may have received the request and be about to restart. It is treated as
		// installing, so that no other witness is restarted at the same time.
		fmt.Fprintf(u.err, "%s did not respond, but may be installing version %s. Waiting for the witness to "+
			"restart.\n",
			target.Name, u.version)
	default:
		return nil, fmt.Errorf("cannot install the update on witness %s: %w", target.Name, err)
	}
	return target, nil
}
