package storagecheck

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// Gluster selects a replicated GlusterFS volume. The local glusterd must know the volume.
type Gluster struct {
	Volume string `yaml:"volume"`
}

// glusterOutput has the relevant parts of the XML output of `gluster volume info` and `heal`.
type glusterOutput struct {
	Result int    `xml:"opRet"`
	Errno  int    `xml:"opErrno"`
	Error  string `xml:"opErrstr"`

	Volume glusterVolume `xml:"volInfo>volumes>volume"`
	Heals  []brickHeal   `xml:"healInfo>bricks>brick"`
}

type glusterVolume struct {
	ID       string  `xml:"id"`
	Status   string  `xml:"statusStr"`
	Replicas int     `xml:"replicaCount"`
	Bricks   []brick `xml:"bricks>brick"` // Consecutive bricks form a replica set.
	Options  []struct {
		Name  string `xml:"name"`
		Value string `xml:"value"`
	} `xml:"options>option"`
}

// effectiveOptions adds the defaults of GlusterFS 10 to the options that were set for the volume.
// `gluster volume get all` would list them too, but is too slow on a busy host.
func (v glusterVolume) effectiveOptions() map[string]string {
	options := map[string]string{"cluster.quorum-type": "none", "cluster.self-heal-daemon": "on"}
	if v.Replicas > 2 {
		options["cluster.quorum-type"] = "auto"
	}
	for _, o := range v.Options {
		options[o.Name] = strings.ToLower(o.Value)
	}
	return options
}

type brick struct {
	Name      string `xml:"name"` // Name has the form HOST:/PATH.
	IsArbiter bool   `xml:"isArbiter"`
}

// brickHeal counts the files for which a brick has changes that another brick lacks. The counts are
// strings, because they are valid only for a connected brick.
type brickHeal struct {
	Name       string `xml:"name"`
	Status     string `xml:"status"`
	Total      string `xml:"totalNumberOfEntries"`
	SplitBrain string `xml:"numberOfEntriesInSplitBrain"`
}

// queryVolume runs `gluster volume VERB VOLUME ARGS`. GlusterFS 10.3 exits with 0 for some errors,
// such as an unknown volume, so the result in the XML is checked too.
func (g *Gluster) queryVolume(ctx context.Context, run runFunc, verb string, args ...string) (glusterOutput, error) {
	var out glusterOutput
	raw, err := run(ctx, append([]string{"gluster", "--mode=script", "--xml", "volume", verb, g.Volume}, args...)...)
	switch parseErr := xml.Unmarshal([]byte(raw), &out); {
	case out.Result != 0:
		err = errors.New(out.Error)
	case err == nil:
		err = parseErr
	case parseErr != nil && raw != "": // The program prints plain text if glusterd is not running.
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(raw))
	}
	if err != nil {
		return out, fmt.Errorf("`gluster volume %s %s` failed: %w", verb, g.Volume, err)
	}
	return out, nil
}

// fillReport observes the volume. It uses `heal info`, which connects to each brick as a client
// does, and therefore also notices a brick that runs but does not respond.
func (g *Gluster) fillReport(ctx context.Context, run runFunc, r *api.StorageReport) error {
	volume, err := g.readLayout(ctx, run, &r.Layout)
	if err != nil {
		return err
	}
	if volume.Status != "Started" {
		r.State, r.Text = api.StorageNoQuorum, "the volume is not started"
		return nil
	}
	out, err := g.queryVolume(ctx, run, "heal", "info", "summary")
	if err != nil && out.Errno == int(syscall.EIO) {
		// On an isolated host, GlusterFS 10.3 reports that it cannot fetch the volfile.
		r.State, r.Text = api.StorageNoQuorum, "the agent cannot open the volume from its host"
		return nil
	} else if err != nil {
		return err
	}
	return evaluateHeals(volume, out.Heals, r)
}

// readLayout fills in the replica sets and the unsafe settings. It returns an error for a kind of
// volume whose state cannot be observed.
func (g *Gluster) readLayout(ctx context.Context, run runFunc, layout *api.StorageLayout) (glusterVolume, error) {
	info, err := g.queryVolume(ctx, run, "info")
	volume := info.Volume
	if err != nil {
		return volume, err
	}
	if volume.Replicas < 2 || len(volume.Bricks) == 0 {
		return volume, errors.New("the volume cannot be checked, because it is not a replicated volume")
	}
	if volume.Replicas == 2 {
		// The XML output of GlusterFS 10.3 omits the thin arbiter.
		text, err := run(ctx, "gluster", "--mode=script", "volume", "info", g.Volume)
		if err != nil {
			return volume, fmt.Errorf("`gluster volume info %s` failed: %w", g.Volume, err)
		}
		if strings.Contains(text, "Thin-arbiter-path:") {
			layout.ID = volume.ID
			addWarning(layout, "thin-arbiter", "A thin arbiter does not always prevent split-brain. An outdated "+
				"brick can store a new file while the other brick is down, even though the client gets an error. The "+
				"two bricks then diverge.",
				"Move the data to a volume with `replica 3 arbiter 1`.")
			return volume, errors.New("the health of a volume with a thin arbiter cannot be checked")
		}
	}
	options := volume.effectiveOptions()
	layout.ID = volume.ID
	for bricks := range slices.Chunk(volume.Bricks, volume.Replicas) {
		layout.Groups = append(layout.Groups, newReplicaSet(bricks, options))
	}
	warnAboutGluster(layout, options)
	return volume, nil
}

// newReplicaSet expresses the client quorum of GlusterFS (cluster.quorum-type) as votes.
func newReplicaSet(bricks []brick, options map[string]string) api.StorageGroup {
	group := api.StorageGroup{Quorum: 1}
	for _, b := range bricks {
		address, _, _ := strings.Cut(b.Name, ":/")
		group.Members = append(group.Members, api.StorageMember{Address: address, Votes: 1, Tiebreaker: b.IsArbiter})
	}
	switch options["cluster.quorum-type"] {
	case "auto":
		group.Quorum = len(bricks)/2 + 1
		if len(bricks)%2 == 0 { // Half of the bricks are enough if they include the first brick.
			group.Members[0].Votes++
		}
	case "fixed":
		count, _ := strconv.Atoi(options["cluster.quorum-count"]) // Without a count, there is no quorum.
		group.Quorum = max(count, 1)
	}
	return group
}

func warnAboutGluster(layout *api.StorageLayout, options map[string]string) {
	isOn := func(name string) bool {
		return slices.Contains([]string{"on", "enable", "true", "yes", "1"}, options[name])
	}
	set := layout.Groups[0]
	if len(set.Members)%2 == 0 {
		addWarning(layout, "no-arbiter", "The volume has an even number of replicas and no arbiter. A site failure "+
			"can stop the volume or cause split-brain.",
			"Use `replica 3 arbiter 1`, with the arbiter brick at a third site.")
	}
	if 2*set.Quorum <= len(set.Members) {
		addWarning(layout, "no-client-quorum", "A partition can cause split-brain, because clients can write without "+
			"a majority of the bricks. cluster.quorum-type is "+options["cluster.quorum-type"]+".",
			"Set cluster.quorum-type to auto.")
	}
	warnAboutSingleHost(layout)
	if !isOn("cluster.self-heal-daemon") {
		addWarning(layout, "no-self-heal", "A brick would stay outdated after an outage, because self-healing is off.",
			"Set cluster.self-heal-daemon to on.")
	}
	if policy := options["cluster.favorite-child-policy"]; policy != "none" && policy != "" {
		addWarning(layout, "favorite-child", "Acknowledged writes can be lost, because split-brain is resolved "+
			"automatically.", "Set cluster.favorite-child-policy to none.")
	}
	if isOn("cluster.halo-enabled") {
		addWarning(layout, "halo", "A site failure can lose writes, because halo replication updates distant bricks "+
			"asynchronously.",
			"Set cluster.halo-enabled to no.")
	}
}

// evaluateHeals sets the state of a report whose layout has the replica sets of the volume.
func evaluateHeals(volume glusterVolume, heals []brickHeal, r *api.StorageReport) error {
	if !slices.EqualFunc(volume.Bricks, heals, func(b brick, h brickHeal) bool { return b.Name == h.Name }) {
		return errors.New("`gluster volume heal` does not list the bricks of the volume")
	}
	var unreachable []string
	var outdated, splitBrain int
	lacksCurrentCopy := false
	for i, set := range r.Layout.Groups {
		var onArbiter, onData, inSplitBrain, dataBricks int
		for j := range set.Members {
			heal := heals[i*volume.Replicas+j]
			if heal.Status != "Connected" {
				unreachable = append(unreachable, heal.Name)
				continue
			}
			var total, split int
			if _, err := fmt.Sscan(heal.Total+" "+heal.SplitBrain, &total, &split); err != nil {
				return fmt.Errorf("`gluster volume heal` has no valid counts for brick %s: %w", heal.Name, err)
			}
			set.Members[j].Up = true
			inSplitBrain = max(inSplitBrain, split)
			if set.Members[j].Tiebreaker {
				onArbiter = total
			} else {
				onData = max(onData, total)
				dataBricks++
			}
		}
		// If only the arbiter knows of a change, the data of that change is on the unreachable brick.
		if dataBricks == 1 && onData == 0 && onArbiter > 0 {
			lacksCurrentCopy = true
		}
		outdated += max(onArbiter, onData)
		splitBrain += inSplitBrain
	}
	var problems []string
	if len(unreachable) > 0 {
		problems = append(problems, "unreachable bricks: "+textutil.JoinFirst(unreachable, 3))
	}
	if outdated > 0 {
		problems = append(problems, fmt.Sprint("files that need healing: ", outdated))
	}
	r.Text = strings.Join(problems, "; ")
	r.Layout.Healing = outdated > 0
	r.HasQuorum = !r.Layout.LacksQuorum(func(m api.StorageMember) bool { return m.Up })
	switch {
	case !r.HasQuorum:
		r.State = api.StorageNoQuorum
	case splitBrain > 0:
		r.State, r.Text = api.StorageSplitBrain, fmt.Sprint("files in split-brain: ", splitBrain)
	case lacksCurrentCopy:
		r.State, r.Text = api.StorageDown, "some files have no up-to-date copy on any reachable brick; "+r.Text
	case len(problems) > 0:
		r.State = api.StorageDegraded
	default:
		r.State, r.Text = api.StorageHealthy, "all bricks are connected, and no file needs healing"
	}
	return nil
}
