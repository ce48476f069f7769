package scenario

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// handleConfig configures Patroni clusters from a short form, in which each member is written as
// name@host: `config pg=pg1@h1,pg2@h2 fast_failover=on`.
func handleConfig(sc *Scenario, in input) {
	sc.configureClusters(in, patroni.Name, func(_ int, text string) (cluster.MemberSpec, string) {
		name, on, _ := strings.Cut(text, "@")
		return cluster.MemberSpec{Name: name, Host: on}, "bmc-" + on
	})
}

// configOptions are the names in a `config` or `corosync` line that are options, not cluster names.
// An option applies to all clusters on the line.
var configOptions = strings.Fields(`fast_failover fencing on_unconfirmed_fencing self_fencing_margin devices by
	accepted_evidence approval fence_limit levels password confirm zone wait_for_all strict_lms vms guest_watchdog
	ceph data_on_ceph`)

// configureClusters replaces the whole configuration with the clusters on one script line, together
// with their hosts and fence devices. parseMember parses the i-th member of a cluster, and also
// returns the name of the BMC of its host. If the state machine requires a confirmation for the
// change, configureClusters prints the disruptions that need to be confirmed.
func (sc *Scenario) configureClusters(
	in input, kind string, parseMember func(i int, text string) (_ cluster.MemberSpec, bmc string),
) {
	var cfg witness.Config
	spec := cluster.ClusterSpec{
		Kind:                 kind,
		FastFailover:         in.stringOption("fast_failover", ""),
		Fencing:              in.stringOption("fencing", ""),
		OnUnconfirmedFencing: in.stringOption("on_unconfirmed_fencing", ""),
		GuestWatchdog:        in.stringOption("guest_watchdog", ""),
		DataOnCeph:           in.stringOption("data_on_ceph", ""),
		Zone:                 in.stringOption("zone", ""),
		Approval:             in.stringOption("approval", ""),
		FenceLimit:           int(in.intOption(sc, "fence_limit", 0)),
		SelfFencingMargin:    entry.Duration(sc.parseDuration(in.stringOption("self_fencing_margin", "0s"))),
		CorosyncSpec: cluster.CorosyncSpec{
			WaitForAll: in.stringOption("wait_for_all", ""),
			StrictLMS:  in.stringOption("strict_lms", ""),
		},
	}
	if spec.Zone != "" {
		cfg.Zones = []zone.ZoneSpec{{Name: spec.Zone, NS: []zone.NameServer{{Name: "ns1", Address: "10.9.0.1"}}}}
	}
	for _, evidence := range in.listOption("accepted_evidence") {
		spec.AcceptedEvidence = append(spec.AcceptedEvidence, host.Evidence(evidence))
	}
	for _, arg := range in.args {
		name, list, _ := strings.Cut(arg, "=")
		if slices.Contains(configOptions, name) {
			continue
		}
		spec.Name, spec.Members = name, nil
		for i, text := range strings.Split(list, ",") {
			m, bmc := parseMember(i, text)
			spec.Members = append(spec.Members, m)
			addHost(&cfg, in, m.Host, bmc)
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	losses := sc.State().ConfigLosses(&cfg)
	res := sc.apply(witness.Configure{
		Config:          cfg,
		By:              in.stringOption("by", "anna"),
		ConfirmedLosses: in.listOption("confirm"),
	})
	if res.Err != nil && res.Err.Rule == api.RuleConfigConfirm {
		for _, l := range losses {
			sc.printLine("  %s %s, %s: now %s; then %s", l.Kind, l.Name, l.What, l.CurrentState, l.Text)
		}
	}
}

// addHost adds a host and its fence devices to cfg. The host has a BMC on fencing level 1 unless
// the line has `devices=no`. With `levels=2` it also has two PDUs on level 2. With `vms=yes`, the
// host is a VM, and the device on level 1 has a VM driver. `ceph=FSID` adds a Ceph device on level 3.
func addHost(cfg *witness.Config, in input, name, bmc string) {
	h := host.Host{Name: name, Addresses: []string{fmt.Sprintf("10.0.0.%d", len(cfg.Hosts)+1)}}
	addFenceDevice := func(level int, dev host.Device) {
		cfg.Devices = append(cfg.Devices, dev)
		h.Fence = append(h.Fence, host.FenceStep{Level: level, Device: dev.Name})
	}
	if in.stringOption("devices", "yes") == "yes" {
		dev := host.Device{Name: bmc, Driver: "redfish"}
		if in.stringOption("vms", "no") == "yes" {
			dev.Driver = "proxmox"
		}
		if p := in.stringOption("password", ""); p != "" {
			dev.Settings = map[string]string{"password": p}
		}
		addFenceDevice(1, dev)
	}
	if in.stringOption("levels", "1") == "2" {
		addFenceDevice(2, host.Device{Name: "pdu-a-" + name, Driver: "pdu"})
		addFenceDevice(2, host.Device{Name: "pdu-b-" + name, Driver: "pdu"})
	}
	if fsid := in.stringOption("ceph", ""); fsid != "" {
		settings := map[string]string{"fsid": fsid, "addresses": h.Addresses[0]}
		addFenceDevice(3, host.Device{Name: "ceph-" + name, Driver: host.DriverCeph, Settings: settings})
	}
	cfg.Hosts = append(cfg.Hosts, h)
}

// handleValidate prints the validation errors of the JSON configuration in the body of the input.
func handleValidate(sc *Scenario, in input) {
	for _, f := range decodeBody[witness.Config](sc, in).Validate(map[string]bool{"redfish": true, "pdu": true}) {
		sc.printLine("%s", f)
	}
}

// handleRisks prints the warnings about the JSON configuration in the body of the input.
func handleRisks(sc *Scenario, in input) {
	for _, f := range decodeBody[witness.Config](sc, in).Warnings() {
		sc.printLine("%s", f)
	}
}

// handleDataKey adds a version of the data key, which encrypts secrets. Each argument after the
// version is a witness and its wrapped copy of the key: `datakey 1 w1:box w2:box`.
func handleDataKey(sc *Scenario, in input) {
	k := secret.DataKey{Version: uint64(sc.parseInt(in.positionalArg(0))), By: "anna"}
	for _, a := range in.args[1:] {
		name, box, _ := strings.Cut(a, ":")
		k.Wrapped = append(k.Wrapped, secret.WrappedKey{Node: name, Key: box})
	}
	sc.apply(k)
}

// handleSealKey adds a wrapped copy of a data key for one more witness. The arguments are the key
// version, the witness, its public key and the wrapped key: `sealkey 1 w3 public box`.
func handleSealKey(sc *Scenario, in input) {
	version := uint64(sc.parseInt(in.positionalArg(0)))
	sc.apply(secret.AddWrappedKey{
		Version:   version,
		Node:      in.positionalArg(1),
		PublicKey: in.positionalArg(2),
		Key:       in.positionalArg(3),
	})
}

// handleReseal replaces the encrypted value of a device setting: `reseal device setting value`. The
// command is based on the current configuration version, unless `base=` names another one.
func handleReseal(sc *Scenario, in input) {
	baseVersion := uint64(in.intOption(sc, "base", int64(sc.State().ConfigVersion)))
	item := secret.ResealedItem{Device: in.positionalArg(0), Setting: in.positionalArg(1), Value: in.positionalArg(2)}
	sc.apply(secret.Reseal{BaseVersion: baseVersion, Settings: []secret.ResealedItem{item}})
}

// handleKeys prints each data key with the witnesses that have a copy, and then the stored
// passwords of the fence devices.
func handleKeys(sc *Scenario, _ input) {
	for _, k := range sc.State().DataKeys() {
		var names []string
		for _, b := range k.Wrapped {
			names = append(names, b.Node)
		}
		sc.printLine("key %d: %s", k.Version, strings.Join(names, " "))
	}
	for _, d := range sc.State().Config.Devices {
		if p := d.Settings["password"]; p != "" {
			sc.printLine("%s: %s", d.Name, p)
		}
	}
}
