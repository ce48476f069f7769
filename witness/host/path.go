package host

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// FencePath is the latest report of one witness on whether it can power a host off with one fence
// device.
type FencePath struct {
	Device  string     `json:"device"`
	Witness string     `json:"witness"`
	Ready   bool       `json:"ready"`
	Since   entry.Time `json:"since"`
	Index   uint64     `json:"index"` // Index is the index of the log entry that recorded the change.
	Detail  string     `json:"detail,omitempty"`
	// FromAttempt is true if a real power-off failed at a step that routine checks do not exercise.
	// The path then stays unready until a power-off or an operator's test succeeds.
	FromAttempt bool `json:"tried,omitempty"`
	// NoContactIndex is the index of the log entry in which the witness last reported that it
	// cannot reach the hypervisor of the VM (Observation.NoContact), or 0.
	NoContactIndex uint64 `json:"no_contact_index,omitempty"`
}

// SignalFence is the kind of Observation with which a witness reports whether it can use one of a
// host's fence devices.
const SignalFence = "fence"

// PathPassive is the FencePath.Detail of a manual or watchdog device. Such a path is never ready,
// which is not an error, because an operator or the host's watchdog does the fencing.
const PathPassive = "cannot switch the power (manual or watchdog device)"

// maxPathDetail limits FencePath.Detail, in bytes. The error of a device must fit completely,
// because the next step for the operator is at its end.
const maxPathDetail = 800

// maxPowerOffDurations is the number of confirmed power-offs whose durations are kept for each
// host.
const maxPowerOffDurations = 9

// ObservePath records whether a witness can use a fence device, and emits an event if that has
// changed. item.Host must be a configured host.
//
// The report triggers no decision. It ranks the witnesses for a power-off, and warns operators
// before the device is needed. A report with NoContact leaves a known readiness unchanged, because
// the pending power-off itself can keep a hypervisor from responding for some seconds.
func (tx Tx) ObservePath(witness string, item Observation) {
	spec := tx.State.hostSpec[item.Host]
	if !spec.usesDevice(item.Device) || witness == "" {
		return
	}
	old := tx.State.Host(item.Host)
	readyBefore := tx.State.ReadyWitnesses(item.Host)
	h := *old
	h.FencePaths = append([]FencePath(nil), old.FencePaths...)
	i := sort.Search(len(h.FencePaths), func(i int) bool {
		p := &h.FencePaths[i]
		return p.Device > item.Device || p.Device == item.Device && p.Witness >= witness
	})
	reported := FencePath{
		Device:      item.Device,
		Witness:     witness,
		Ready:       !item.Down,
		Since:       tx.State.Now,
		Index:       tx.Entry.Index,
		Detail:      textutil.Truncate(item.Detail, maxPathDetail),
		FromAttempt: item.FromAttempt && item.Down,
	}
	known := i < len(h.FencePaths) && h.FencePaths[i].Device == item.Device && h.FencePaths[i].Witness == witness
	passedRoutineCheck := reported.Ready && !item.FromAttempt
	if item.NoContact {
		reported.NoContactIndex = tx.Entry.Index
	} else if known {
		reported.NoContactIndex = h.FencePaths[i].NoContactIndex
	}
	var changed bool
	switch {
	case !known:
		h.FencePaths = slices.Insert(h.FencePaths, i, reported)
		changed = item.Down // A first report is an event only if it is a failure.
	case item.NoContact:
		h.FencePaths[i].NoContactIndex = reported.NoContactIndex
	case h.FencePaths[i].FromAttempt && passedRoutineCheck:
		return // The device also passed routine checks before it failed in a real power-off.
	case h.FencePaths[i].Ready != reported.Ready:
		h.FencePaths[i] = reported
		changed = true
	case reported.FromAttempt:
		h.FencePaths[i] = reported // Keep the error of the latest failed power-off.
	default:
		return
	}
	tx.SetHost(&h)
	tx.emitPathEvent(witness, item, readyBefore, changed)
}

// RecordFenceAttempt records what the executor of a power-off (the witness that performed it)
// observed about the host's fence devices: whether each device worked (SignalFence), whether
// its reading matched the host's signs of life (SignalPower), and whether its power-off has finished
// (SignalUnfinishedStop). Observations about other hosts are ignored.
func (tx Tx) RecordFenceAttempt(host, executor string, paths []Observation) {
	for _, item := range paths {
		switch {
		case item.Host != host || tx.State.hostSpec[host] == nil:
		case item.Kind == SignalFence:
			tx.ObservePath(executor, item)
		case item.Kind == SignalPower:
			tx.ObservePower(executor, item)
		case item.Kind == SignalUnfinishedStop:
			tx.ObserveUnfinishedStop(item)
		}
	}
}

// emitPathEvent emits an event if no witness can fence the host anymore, or if the witness has lost
// or regained the use of a device. readyBefore lists the witnesses that could fence the host before
// the report, and changed is true if the report changed the readiness of the path.
func (tx Tx) emitPathEvent(witness string, item Observation, readyBefore []string, changed bool) {
	readyAfter := tx.State.ReadyWitnesses(item.Host)
	cluster, _, _ := tx.State.MemberOn(item.Host)
	ev := entry.Event{Cluster: cluster, Host: item.Host, Rule: "fence.path"}
	unfenceable := len(readyAfter) == 0 && tx.State.NoWitnessCanFence(item.Host)
	switch {
	case unfenceable && (len(readyBefore) > 0 || changed):
		ev.Kind = "unfenceable"
		ev.Severity = entry.SeverityAlert
		ev.Message = message.New("fencing.unfenceable",
			"host", item.Host, "witnesses", tx.State.PathWitnesses(item.Host), "device", item.Device,
			"witness", witness, "error", item.Detail)
	case item.Detail == PathPassive:
		return
	case changed && item.Down:
		ev.Kind = "fence-path-lost"
		ev.Severity = entry.SeverityWarn
		ev.Message = message.New("fencing.path-lost",
			"witness", witness, "host", item.Host, "device", item.Device, "error", item.Detail,
			"others", readyWitnessesMessage(readyAfter))
	case changed:
		ev.Kind = "fence-path-restored"
		ev.Message = message.New("fencing.path-restored",
			"witness", witness, "host", item.Host, "device", item.Device, "others", readyWitnessesMessage(readyAfter))
	default:
		return
	}
	tx.Emit(ev)
}

// readyWitnessesMessage returns the part of an event message that names the witnesses that can
// fence the host.
func readyWitnessesMessage(witnesses []string) message.Message {
	return message.New("fencing.able-witnesses", "witnesses", witnesses)
}

// MedianPowerOffTime returns the median duration of the host's most recent confirmed power-offs, or
// 0 if there were none. Forecasts use it to estimate how long a failover would take, and operators
// see it in the API and the metrics.
func (h *HostState) MedianPowerOffTime() time.Duration {
	if len(h.PowerOffDurations) == 0 {
		return 0
	}
	took := slices.Clone(h.PowerOffDurations)
	slices.Sort(took)
	return took[len(took)/2]
}

// RecordPowerOffDuration records how long a confirmed power-off took. Only the most recent
// durations are kept.
func (tx Tx) RecordPowerOffDuration(host string, took time.Duration) {
	h := *tx.State.Host(host)
	before := slices.Clone(h.PowerOffDurations)
	h.PowerOffDurations = append(before[max(0, len(before)-maxPowerOffDurations+1):], took)
	tx.SetHost(&h)
}

// dropOutdatedPaths drops the reports about devices that a host no longer uses, and about devices
// whose driver or settings differ from the previous configuration.
func (tx Tx) dropOutdatedPaths(before Config) {
	isUnchanged := func(name string) bool {
		old := before.Device(name)
		current := tx.State.Config.Device(name)
		if old == nil || current == nil {
			return true
		}
		return old.Driver == current.Driver && maps.Equal(old.Settings, current.Settings)
	}
	for name, h := range tx.State.hosts.All() {
		spec := tx.State.hostSpec[name]
		if spec == nil || len(h.FencePaths) == 0 {
			continue
		}
		kept := slices.DeleteFunc(slices.Clone(h.FencePaths), func(p FencePath) bool {
			return !spec.usesDevice(p.Device) || !isUnchanged(p.Device)
		})
		if len(kept) == len(h.FencePaths) {
			continue
		}
		next := *h
		next.FencePaths = kept
		tx.SetHost(&next)
	}
}
