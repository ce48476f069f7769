package httpapi

import (
	"fmt"

	"quorate/witness"
	"quorate/witness/lobby"
)

// nearlyFull is from where on the status warns.
const nearlyFull = 0.75

// RoomAttention names what is nearly full at one witness.
func RoomAttention(node string, uses []lobby.Use) (out []Attention) {
	for _, u := range uses {
		if u.Ratio() < nearlyFull {
			continue
		}
		amount := fmt.Sprintf("%d of %d", u.Used, u.Limit)
		if u.What == "memory" || u.What == "keys" {
			amount = fmt.Sprintf("%.1f of %d MiB", float64(u.Used)/(1<<20), u.Limit>>20)
		}
		at := Attention{Witness: node, Text: fmt.Sprintf("%s at its %s port: %s", u.What, u.Port, amount)}
		switch {
		case u.Owner != "":
			at.Text += " are taken by " + u.Owner + "; beyond that it is refused, and others notice nothing"
			at.Do = []witness.Remedy{{Text: "stop the program that runs wild; this shows of which cluster it is:", Run: "witnessctl access list"}}
			if u.What == "leases" {
				at.Do = append(at.Do, witness.Remedy{Text: "they last for their TTL; `etcdctl lease revoke ID` ends one, but never end one with keys (`lease timetolive --keys ID`). As " + u.Owner + ", this lists them:", Run: "etcdctl lease list"})
			}
		case u.What == "load":
			at.Text = "overloaded: it refuses some of what members report at each turn, so their positions may be old; renewals and failovers go first"
			at.Do = []witness.Remedy{{Text: "give the witnesses more processors or faster disks, or the clusters a longer loop_wait; this looks for a cause:", Run: "witnessctl doctor"}}
		case u.What == "strangers":
			at.Text += " places are taken by connections that do not say who they are; declared hosts and known clients have their own"
			at.Do = []witness.Remedy{{Text: "keep them out by a firewall; this shows their addresses:", On: node, Run: "ss -tn"}}
		case u.What == "keys":
			at.Text += " are taken; beyond that, only declared clusters can write"
			at.Do = []witness.Remedy{{Text: "delete what nobody needs, and compact; this lists all keys:", Run: "etcdctl get --keys-only --prefix ''"}}
		case u.What == "connections" && u.Port == "etcd":
			at.Text += " are taken by all clients together; those of a witness that fails would come on top"
			at.Do = []witness.Remedy{{Text: "give it more memory and open files, or raise etcd.connections in its witnessd.yaml; then:", On: node, Run: "systemctl restart witnessd"}}
		default:
			at.Text += " are taken by all clients together"
			at.Do = []witness.Remedy{{Text: "give each cluster a principal, and with it a budget of its own (docs/neighbours.md); these have one:", Run: "witnessctl access list"}}
		}
		out = append(out, at)
	}
	return out
}

// roomAttention names the clusters that have used three quarters of their room for keys.
func roomAttention(s *witness.State, sees func(cluster, host string) bool, most int) []Attention {
	var out []Attention
	for name, c := range s.Clusters() {
		key, used := s.RoomUsed(c)
		if used < nearlyFull || len(out) >= most || !sees(name, "") {
			continue
		}
		what, do := "keys that Patroni does not need have", witness.Remedy{Text: "stop what writes them, and delete them one by one, never the prefix: Patroni's own lie there too. With Patroni's endpoints and certificate:", Run: "etcdctl get --keys-only --prefix " + c.Spec.Prefix()}
		if key != "" {
			what, do = "the key "+key+" has", witness.Remedy{Text: "make it shorter, a history by Patroni's max_timelines_history; this shows it:", Run: "etcdctl get " + key}
		}
		out = append(out, Attention{Cluster: name, Text: fmt.Sprintf("%s used %.0f %% of %d KiB; beyond that, puts there are refused", what, 100*used, witness.ClusterRoom>>10), Do: []witness.Remedy{do}})
	}
	return out
}
