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
	recoverFile = dataDir + "/" + recoverName // the order, from when it is taken until it is done or refused
	halfWay     = logDir + "/recovery.json"   // with it witnessd does not start: see node.Recover
	recoverWait = 30 * time.Second
)

// recovery is the order to go on alone, since the other witnesses are lost for good.
type recovery struct {
	Witness string                `yaml:"witness"`
	Cluster string                `yaml:"cluster"`
	Lost    settings.List[string] `yaml:"i_have_lost"`
	By      string                `yaml:"by"`
	Clock   string                `yaml:"clock"`
}

// parseRecovery reads an order for the witness with this name. Whether it is right about the
// cluster is for witnessd to say.
func parseRecovery(raw []byte, name string) (*recovery, error) {
	r, dec := &recovery{}, yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	if err := dec.Decode(r); err != nil || r.Witness == "" || r.Cluster == "" || len(r.Lost) == 0 {
		return nil, errors.Join(errors.New("the file must contain the keys `witness`, `cluster` and `i_have_lost`"), err)
	}
	if r.Witness != name {
		return nil, fmt.Errorf("the file is for witness %s, but this witness is %s", r.Witness, name)
	}
	return r, nil
}

// recoverAlone carries out an order to recover, before the witness starts. The order leaves the boot partition
// first, and one that is refused is dropped: none waits for a day on which it would fit. One that has begun
// is tried until it is done, also after a power cut; then those that it names are no members, and it fits no more.
func recoverAlone(ctx context.Context) {
	refuse := func(err error) {
		report("recover", hw.HardwareProblem{Text: recoverName + " was not applied: " + err.Error(), NextStep: "if the other witnesses are permanently lost, put a corrected file on the partition QUORATE (docs/guides/backup.md)"})
	}
	const order = bootDir + "/" + recoverName
	if there(order) {
		raw, err := os.ReadFile(order)
		if err == nil {
			err = write(recoverFile, raw)
		}
		if err = errors.Join(err, removeBoot([]string{order})); err != nil {
			refuse(errors.Join(err, os.RemoveAll(recoverFile)))
			return
		}
	}
	if !there(recoverFile) {
		return
	}
	err := tryRecovery(ctx)
	for ; err != nil && there(halfWay); err = tryRecovery(ctx) {
		say("the witness cannot start until the interrupted recovery is complete. Retrying in %s. The last attempt failed: %v", recoverWait, err)
		if !retry.Sleep(ctx, recoverWait) {
			return
		}
	}
	if err != nil && ctx.Err() != nil {
		return
	}
	if err != nil {
		refuse(err)
	}
	unix.Sync()
	if err := os.Remove(recoverFile); err != nil {
		say("cannot delete %s: %v", recoverName, err)
	}
	unix.Sync()
}

func tryRecovery(ctx context.Context) error {
	raw, err := os.ReadFile(recoverFile)
	if err != nil {
		return err
	}
	config, _ := readOwn(configDir, nodeName) // then it has no name
	r, err := parseRecovery(raw, nodeOf(config))
	if err != nil {
		return err
	}
	if err := trustClock(ctx, r.Clock, "the key `clock` in "+recoverName); err != nil {
		return err
	}
	lost := strings.Join(r.Lost, ",")
	say("starting recovery because %s lists these witnesses as permanently lost: %s", recoverName, lost)
	return lastWords(call(ctx, "/bin/witnessd", "setup", "recover", "--config="+etcDir+"/"+nodeName,
		"--cluster="+r.Cluster, "--i-have-lost="+lost, "--by="+cmp.Or(r.By, "the author of "+recoverName)))
}
