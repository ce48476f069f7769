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

// inConfig declares Patroni clusters in short form: `config pg=pg1@h1,pg2@h2 fast_failover=on`.
func inConfig(sc *Scenario, in input) {
	sc.declare(in, patroni.Name, func(_ int, text string) (cluster.MemberSpec, string) {
		name, on, _ := strings.Cut(text, "@")
		return cluster.MemberSpec{Name: name, Host: on}, "bmc-" + on
	})
}

// settings are the words of a declaration that are no name of a cluster. They go for all clusters of the line.
var settings = strings.Fields(`fast_failover fencing on_unconfirmed_fencing self_fencing_margin devices by
	accepted_evidence approval fence_limit levels password confirm zone wait_for_all strict_lms`)

// declare declares the clusters of a line, and nothing else. member reads one of their members, and names its BMC.
func (sc *Scenario) declare(in input, kind string, member func(i int, text string) (_ cluster.MemberSpec, bmc string)) {
	var cfg witness.Config
	spec := cluster.ClusterSpec{
		Kind:                 kind,
		FastFailover:         in.get("fast_failover", ""),
		Fencing:              in.get("fencing", ""),
		OnUnconfirmedFencing: in.get("on_unconfirmed_fencing", ""),
		Zone:                 in.get("zone", ""),
		Approval:             in.get("approval", ""),
		FenceLimit:           int(in.num(sc, "fence_limit", 0)),
		SelfFencingMargin:    entry.Duration(sc.duration(in.get("self_fencing_margin", "0s"))),
		CorosyncSpec:         cluster.CorosyncSpec{WaitForAll: in.get("wait_for_all", ""), StrictLMS: in.get("strict_lms", "")},
	}
	if spec.Zone != "" {
		cfg.Zones = []zone.ZoneSpec{{Name: spec.Zone, NS: []zone.NameServer{{Name: "ns1", Address: "10.9.0.1"}}}}
	}
	for _, g := range in.list("accepted_evidence") {
		spec.AcceptedEvidence = append(spec.AcceptedEvidence, host.Evidence(g))
	}
	for _, a := range in.args {
		name, list, _ := strings.Cut(a, "=")
		if slices.Contains(settings, name) {
			continue
		}
		spec.Name, spec.Members = name, nil
		for i, text := range strings.Split(list, ",") {
			m, bmc := member(i, text)
			spec.Members = append(spec.Members, m)
			addHost(&cfg, in, m.Host, bmc)
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	losses := sc.State().ConfigLosses(&cfg)
	if res := sc.apply(witness.Configure{Config: cfg, By: in.get("by", "anna"), ConfirmedLosses: in.list("confirm")}); res.Err != nil && res.Err.Rule == api.RuleConfigConfirm {
		for _, l := range losses {
			sc.say("  %s %s, %s: now %s; then %s", l.Kind, l.Name, l.What, l.CurrentState, l.Text)
		}
	}
}

func addHost(cfg *witness.Config, in input, name, bmc string) {
	h := host.Host{Name: name, Addresses: []string{fmt.Sprintf("10.0.0.%d", len(cfg.Hosts)+1)}}
	behind := func(level int, dev host.Device) {
		cfg.Devices, h.Fence = append(cfg.Devices, dev), append(h.Fence, host.FenceStep{Level: level, Device: dev.Name})
	}
	if in.get("devices", "yes") == "yes" {
		dev := host.Device{Name: bmc, Driver: "redfish"}
		if p := in.get("password", ""); p != "" {
			dev.Settings = map[string]string{"password": p}
		}
		behind(1, dev)
	}
	if in.get("levels", "1") == "2" {
		behind(2, host.Device{Name: "pdu-a-" + name, Driver: "pdu"})
		behind(2, host.Device{Name: "pdu-b-" + name, Driver: "pdu"})
	}
	cfg.Hosts = append(cfg.Hosts, h)
}

func inValidate(sc *Scenario, in input) {
	for _, f := range bodyAs[witness.Config](sc, in).Validate(map[string]bool{"redfish": true, "pdu": true}) {
		sc.say("%s", f)
	}
}

// inRisks shows the warnings about a configuration.
func inRisks(sc *Scenario, in input) {
	for _, f := range bodyAs[witness.Config](sc, in).Warnings() {
		sc.say("%s", f)
	}
}

// inDataKey: `datakey 1 w1:box w2:box`.
func inDataKey(sc *Scenario, in input) {
	k := secret.DataKey{Version: uint64(sc.number(in.at(0))), By: "anna"}
	for _, a := range in.args[1:] {
		name, box, _ := strings.Cut(a, ":")
		k.Wrapped = append(k.Wrapped, secret.WrappedKey{Node: name, Key: box})
	}
	sc.apply(k)
}

// inSealKey: `sealkey 1 w3 public box`.
func inSealKey(sc *Scenario, in input) {
	sc.apply(secret.AddWrappedKey{Version: uint64(sc.number(in.at(0))), Node: in.at(1), PublicKey: in.at(2), Key: in.at(3)})
}

// inReseal: `reseal device setting value`, on the present configuration unless
// base says another.
func inReseal(sc *Scenario, in input) {
	sc.apply(secret.Reseal{
		BaseVersion: uint64(in.num(sc, "base", int64(sc.State().ConfigVersion))), Settings: []secret.ResealedItem{{Device: in.at(0), Setting: in.at(1), Value: in.at(2)}},
	})
}

// inKeys shows the data keys and who has them, and the secrets.
func inKeys(sc *Scenario, _ input) {
	for _, k := range sc.State().DataKeys() {
		var names []string
		for _, b := range k.Wrapped {
			names = append(names, b.Node)
		}
		sc.say("key %d: %s", k.Version, strings.Join(names, " "))
	}
	for _, d := range sc.State().Config.Devices {
		if p := d.Settings["password"]; p != "" {
			sc.say("%s: %s", d.Name, p)
		}
	}
}
