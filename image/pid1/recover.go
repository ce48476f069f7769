//go:build linux

package pid1

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

const (
	recoverName = "recover.yaml"
	// recoverFile holds the request from its import until it is completed or rejected.
	recoverFile = dataDir + "/" + recoverName
	// recoveryInProgressFile exists while a recovery is incomplete, and keeps witnessd from
	// starting. See consensus.Recover.
	recoveryInProgressFile = witnessDataDir + "/recovery.json"
	recoverRetryDelay      = 30 * time.Second
)

// recoveryRequest is the content of recover.yaml. It tells this witness to continue alone, because
// the other witnesses are permanently lost.
type recoveryRequest struct {
	Witness string                `yaml:"witness"`
	Cluster string                `yaml:"cluster"`
	Lost    settings.List[string] `yaml:"i_have_lost"`
	By      string                `yaml:"by"`
	Clock   string                `yaml:"clock"`
}

// parseRecovery parses a recovery request, and checks that it is for the witness with the given
// name. witnessd checks whether the request matches the cluster.
func parseRecovery(raw []byte, name string) (*recoveryRequest, error) {
	request := &recoveryRequest{}
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	err := dec.Decode(request)
	isComplete := request.Witness != "" && request.Cluster != "" && len(request.Lost) > 0
	if err != nil || !isComplete {
		return nil, errors.Join(errors.New("the file must contain the keys `witness`, `cluster` and `i_have_lost`"),
			err)
	}
	if request.Witness != name {
		return nil, fmt.Errorf("the file is for witness %s, but this witness is %s", request.Witness, name)
	}
	return request, nil
}

// runRecoveryRequest executes the operator's recovery request, if there is one, before the witness
// starts.
//
// A request must not stay around and take effect on a later day when it happens to match. It is
// therefore moved off the boot partition first, and deleted if it is rejected. A recovery that has
// started is retried until it completes, even after a power failure. The witnesses that it lists
// are then no longer in the cluster, so the request cannot match again.
func runRecoveryRequest(ctx context.Context) {
	reportRejection := func(err error) {
		reportProblem("recover", hw.HardwareProblem{
			Text: withCause(recoverName+" was not applied", err).Error(),
			NextStep: "first verify that the other witnesses are permanently lost (docs/guides/backup.md). Only then " +
				"put a corrected file on the boot partition (QUORATE) to retry",
		})
	}
	const requestFile = bootDir + "/" + recoverName
	if fileExists(requestFile) {
		raw, err := os.ReadFile(requestFile)
		if err == nil {
			err = writeIfChanged(recoverFile, raw)
		}
		if err = errors.Join(err, removeFromBoot([]string{requestFile})); err != nil {
			reportRejection(errors.Join(err, os.RemoveAll(recoverFile)))
			return
		}
	}
	if !fileExists(recoverFile) {
		return
	}
	err := tryRecovery(ctx)
	for ; err != nil && fileExists(recoveryInProgressFile); err = tryRecovery(ctx) {
		logf("the witness cannot start until the interrupted recovery is complete. Retrying in %s. "+
			"The last attempt failed: %v", recoverRetryDelay, err)
		if !retry.Sleep(ctx, recoverRetryDelay) {
			return
		}
	}
	if err != nil && ctx.Err() != nil {
		return
	}
	if err != nil {
		reportRejection(err)
	}
	unix.Sync()
	if err := os.Remove(recoverFile); err != nil {
		logf("cannot delete %s: %v", recoverName, err)
	}
	unix.Sync()
}

// tryRecovery makes one attempt to execute the request in recoverFile by running `witnessd setup
// recover`. It first ensures that the clock can be trusted, because a recovery derives all further
// epochs (promotion counters) from the current time.
func tryRecovery(ctx context.Context) error {
	raw, err := os.ReadFile(recoverFile)
	if err != nil {
		return err
	}
	config, _ := readWitnessFile(configDir, witnessConfigName) // Without a configuration, the name is empty.
	request, err := parseRecovery(raw, witnessName(config))
	if err != nil {
		return err
	}
	if err := ensureTrustedClock(ctx, request.Clock, "the key `clock` in "+recoverName); err != nil {
		return err
	}
	lost := strings.Join(request.Lost, ",")
	logf("starting the recovery from a lost quorum. %s lists these witnesses as permanently lost: "+
		"%s", recoverName, lost)
	return witnessdError(runProgram(ctx, "/bin/witnessd", "setup", "recover", "--config="+etcDir+"/"+witnessConfigName,
		"--cluster="+request.Cluster, "--i-have-lost="+lost, "--by="+cmp.Or(request.By, "the author of "+recoverName)))
}
