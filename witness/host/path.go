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

// FencePath is what one witness last reported of one device of a host: could it
// power the host off by it now?
type FencePath struct {
	Device      string     `json:"device"`
	Witness     string     `json:"witness"`
	Ready       bool       `json:"ready"`
	Since       entry.Time `json:"since"`
	Index       uint64     `json:"index"` // of the entry that recorded the edge
	Detail      string     `json:"detail,omitempty"`
	FromAttempt bool       `json:"tried,omitempty"` // a power-off failed at what no check tries; see Observation
}

// SignalFence is the kind of observation by which a witness reports whether it
// could switch a host by one of its devices.
const SignalFence = "fence"

// PathPassive is the detail of a path that is never ready, and no fault: a
// person, or a watchdog in the machine, has to do it.
const PathPassive = "cannot switch the power (manual or watchdog device)"

const keepTook = 9 // proven power-offs that make the baseline of a host

// ObservePath takes into the state what a witness found out about a device. It
// decides nothing by itself: it says who is the best to try first, and warns
// people before the device is needed.
func (tx Tx) ObservePath(from string, item Observation) {
	spec := tx.State.hostSpec[item.Host]
	if !slices.ContainsFunc(spec.Fence, func(f FenceStep) bool { return f.Device == item.Device }) || from == "" {
		return
	}
	old := tx.State.Host(item.Host)
	before := tx.State.ReadyWitnesses(item.Host)
	h := *old
	h.FencePaths = append([]FencePath(nil), old.FencePaths...)
	i := sort.Search(len(h.FencePaths), func(i int) bool {
		p := &h.FencePaths[i]
		return p.Device > item.Device || p.Device == item.Device && p.Witness >= from
	})
	p := FencePath{Device: item.Device, Witness: from, Ready: !item.Down, Since: tx.State.Now, Index: tx.Entry.Index, Detail: textutil.TruncateDetail(item.Detail), FromAttempt: item.FromAttempt && item.Down}
	known := i < len(h.FencePaths) && h.FencePaths[i].Device == item.Device && h.FencePaths[i].Witness == from
	edge := item.Down
	switch {
	case known && h.FencePaths[i].FromAttempt && p.Ready && !item.FromAttempt:
		return // it answers as well as before it failed
	case known && h.FencePaths[i].Ready == p.Ready && !p.FromAttempt:
		return
	case known && h.FencePaths[i].Ready == p.Ready:
		h.FencePaths[i] = p // why it failed the last time
		edge = false
	case known:
		h.FencePaths[i] = p
		edge = true
	default:
		h.FencePaths = slices.Insert(h.FencePaths, i, p)
	}
	tx.SetHost(&h)
	tx.pathEvents(from, item, before, edge)
}

// RecordFenceAttempt takes what a power-off showed of the devices of its host.
func (tx Tx) RecordFenceAttempt(host, executor string, paths []Observation) {
	for _, item := range paths {
		switch {
		case item.Host != host || tx.State.hostSpec[host] == nil:
		case item.Kind == SignalFence:
			tx.ObservePath(executor, item)
		case item.Kind == SignalPower:
			tx.ObservePower(executor, item)
		}
	}
}

func (tx Tx) pathEvents(from string, item Observation, before []string, edge bool) {
	after := tx.State.ReadyWitnesses(item.Host)
	cluster, _, _ := tx.State.MemberOn(item.Host)
	ev := entry.Event{Cluster: cluster, Host: item.Host, Rule: "fence.path"}
	switch {
	case len(after) == 0 && tx.State.NoWitnessCanFence(item.Host) && (len(before) > 0 || edge):
		ev.Kind, ev.Severity = "unfenceable", entry.SeverityAlert
		ev.Message = message.New("fencing.unfenceable",
			"host", item.Host, "witnesses", tx.State.PathWitnesses(item.Host), "device", item.Device,
			"witness", from, "error", item.Detail)
	case item.Detail == PathPassive:
		return
	case edge && item.Down:
		ev.Kind, ev.Severity = "fence-path-lost", entry.SeverityWarn
		ev.Message = message.New("fencing.path-lost",
			"witness", from, "host", item.Host, "device", item.Device, "error", item.Detail,
			"others", stillCan(after))
	case edge:
		ev.Kind = "fence-path-restored"
		ev.Message = message.New("fencing.path-restored",
			"witness", from, "host", item.Host, "device", item.Device, "others", stillCan(after))
	default:
		return
	}
	tx.Emit(ev)
}

func stillCan(fencers []string) message.Message {
	return message.New("fencing.able-witnesses", "witnesses", fencers)
}

// MedianPowerOffTime returns how long a power-off of a host usually takes until it is
// proven: the median of the latest ones; 0 when none is known.
func (h *HostState) MedianPowerOffTime() time.Duration {
	if len(h.PowerOffDurations) == 0 {
		return 0
	}
	took := slices.Clone(h.PowerOffDurations)
	slices.Sort(took)
	return took[len(took)/2]
}

// RecordPowerOffDuration adds a proven power-off to the baseline of its host.
func (tx Tx) RecordPowerOffDuration(host string, took time.Duration) {
	h := *tx.State.Host(host)
	before := slices.Clone(h.PowerOffDurations)
	h.PowerOffDurations = append(before[max(0, len(before)-keepTook+1):], took)
	tx.SetHost(&h)
}

// dropPaths forgets reports about devices that a host has no more, and about those
// that have other settings now.
func (tx Tx) dropPaths(before Config) {
	same := func(name string) bool {
		old, now := before.Device(name), tx.State.Config.Device(name)
		return old == nil || now == nil || old.Driver == now.Driver && maps.Equal(old.Settings, now.Settings)
	}
	for name, h := range tx.State.hosts.All() {
		spec := tx.State.hostSpec[name]
		if spec == nil || len(h.FencePaths) == 0 {
			continue
		}
		kept := slices.DeleteFunc(slices.Clone(h.FencePaths), func(p FencePath) bool {
			return !slices.ContainsFunc(spec.Fence, func(f FenceStep) bool { return f.Device == p.Device }) || !same(p.Device)
		})
		if len(kept) == len(h.FencePaths) {
			continue
		}
		next := *h
		next.FencePaths = kept
		tx.SetHost(&next)
	}
}
