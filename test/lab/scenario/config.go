package scenario

import (
	"fmt"
	"strings"

	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/cluster/patroni"
	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/secret"
	"quorate/witness/zone"
)

// inConfig declares clusters in short form: `config pg=pg1@h1,pg2@h2 fast=on`.
// Settings go for all clusters of the line.
func inConfig(sc *Scenario, in input) {
	var cfg witness.Config
	settings := map[string]bool{"fast": true, "fencing": true, "on_unproven": true, "release_after": true, "devices": true, "by": true, "unlock": true, "approval": true, "fence_limit": true, "levels": true, "password": true, "confirm": true, "zone": true}
	for _, a := range in.args {
		name, list, _ := strings.Cut(a, "=")
		if settings[name] {
			continue
		}
		spec := cluster.ClusterSpec{
			Name: name, Kind: patroni.Name, Fast: in.get("fast", ""), Fencing: in.get("fencing", ""), OnUnproven: in.get("on_unproven", ""),
			Approval: in.get("approval", ""), FenceLimit: int(in.num(sc, "fence_limit", 0)), ReleaseAfter: entry.Duration(sc.duration(in.get("release_after", "0s"))),
		}
		if spec.Zone = in.get("zone", ""); spec.Zone != "" && len(cfg.Zones) == 0 {
			cfg.Zones = []zone.ZoneSpec{{Name: spec.Zone, NS: []zone.NameServer{{Name: "ns1", Address: "10.9.0.1"}}}}
		}
		for _, g := range in.list("unlock") {
			spec.Unlock = append(spec.Unlock, host.Grade(g))
		}
		for _, m := range strings.Split(list, ",") {
			member, on, _ := strings.Cut(m, "@")
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: on})
			n := len(cfg.Hosts) + 1
			h := host.Host{Name: on, Addresses: []string{fmt.Sprintf("10.0.0.%d", n)}}
			if in.get("devices", "yes") == "yes" {
				dev := host.Device{Name: "bmc-" + on, Driver: "redfish"}
				if p := in.get("password", ""); p != "" {
					dev.Settings = map[string]string{"password": p}
				}
				cfg.Devices = append(cfg.Devices, dev)
				h.Fence = []host.FenceStep{{Level: 1, Device: "bmc-" + on}}
				if in.get("levels", "1") == "2" {
					for _, feed := range []string{"a", "b"} {
						cfg.Devices = append(cfg.Devices, host.Device{Name: "pdu-" + feed + "-" + on, Driver: "pdu"})
						h.Fence = append(h.Fence, host.FenceStep{Level: 2, Device: "pdu-" + feed + "-" + on})
					}
				}
			}
			cfg.Hosts = append(cfg.Hosts, h)
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	cmd := witness.Configure{Config: cfg, By: in.get("by", "anna"), Confirmed: in.list("confirm")}
	losses := sc.State().Losses(&cfg)
	if res := sc.apply(cmd); res.Err != nil && res.Err.Rule == witness.RuleConfirm {
		for _, l := range losses {
			sc.say("  %s %s, %s: now %s; then %s", l.Kind, l.Name, l.What, l.Now, l.Text)
		}
	}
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
		k.Boxes = append(k.Boxes, secret.SealedBox{Node: name, Box: box})
	}
	sc.apply(k)
}

// inSealKey: `sealkey 1 w3 public box`.
func inSealKey(sc *Scenario, in input) {
	sc.apply(secret.SealKey{Version: uint64(sc.number(in.at(0))), Node: in.at(1), Public: in.at(2), Box: in.at(3)})
}

// inReseal: `reseal device setting value`, on the present configuration unless
// base says another.
func inReseal(sc *Scenario, in input) {
	sc.apply(secret.Reseal{
		Base: uint64(in.num(sc, "base", int64(sc.State().ConfigVersion))), Settings: []secret.ResealedItem{{Device: in.at(0), Setting: in.at(1), Value: in.at(2)}},
	})
}

// inKeys shows the data keys and who has them, and the secrets.
func inKeys(sc *Scenario, _ input) {
	for _, k := range sc.State().DataKeys() {
		var names []string
		for _, b := range k.Boxes {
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
