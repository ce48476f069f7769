//go:build integration

package security

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// etcdInputs has the requests of each call by what they are about; any other is tried empty. $LEASE is the owner's: fresh, a
// lock, with the key of a member, or with some other key. That key is $HELD.
var etcdInputs = map[string]map[string]string{
	"Range": {"": `{"key":$KEY}`}, "Watch": {"": `{"create_request":{"key":$KEY}}`}, "LeaseGrant": {"": `{"TTL":600}`},
	"Alarm":       {"": `{}`, "disarm": `{"action":"DEACTIVATE"}`},
	"DeleteRange": {"": `{"key":$KEY}`, "lock": `{"key":$HELD}`},
	"Put": {
		"": `{"key":$KEY}`, "lock": `{"key":$HELD}`, "fresh lease": `{"key":$HELD,"lease":$LEASE}`, "used lease": `{"key":$HELD,"lease":$LEASE}`,
		"Patroni's lease": `{"key":$HELD,"lease":$LEASE}`, "another key on Patroni's lease": `{"key":$KEY,"lease":$LEASE}`,
	},
	"Txn": {
		"": `{"failure":[{"request_put":{"key":$KEY}}]}`, "compare": `{"compare":[{"key":$KEY}]}`, "lock": `{"success":[{"request_delete_range":{"key":$HELD}}]}`,
		"used lease": `{"success":[{"request_txn":{"success":[{"request_put":{"key":$HELD,"lease":$LEASE}}]}}]}`,
	},
	"LeaseRevoke": eachLease, "LeaseKeepAlive": eachLease, "LeaseTimeToLive": eachLease,
	"LeaseLeases": {"": `{}`, "lists a fresh lease": `{}`, "lists a used lease": `{}`},
}

var eachLease = map[string]string{"fresh lease": `{"ID":$LEASE}`, "used lease": `{"ID":$LEASE}`, "Patroni's lease": `{"ID":$LEASE}`}

func (r *callsRig) etcdDoor() door {
	clients := map[string]*clientv3.Client{}
	for name, c := range r.who {
		if !strings.HasSuffix(name, "node") {
			clients[name] = must.Get(c.keys(""))(r.t)
		}
	}
	d := door{}
	methods, pages := etcdapi.Endpoints()
	for _, page := range pages {
		d["GET "+page] = func(who string) bool { code, _ := r.first(who, "GET", r.url(r.etcd[0])+page, ""); return code == 200 }
	}
	for _, name := range methods {
		m := must.Get(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)))(r.t).(protoreflect.MethodDescriptor)
		inputs := etcdInputs[string(m.Name())]
		if inputs == nil {
			inputs = map[string]string{"": `{}`}
		}
		for about, input := range inputs {
			d[strings.TrimSuffix(fmt.Sprintf("%s (%s)", m.Name(), about), " ()")] = r.etcdCall(clients, m, about, input)
		}
	}
	return d
}

// etcdCall tries a call by gRPC, and by each path that it has in JSON.
func (r *callsRig) etcdCall(clients map[string]*clientv3.Client, m protoreflect.MethodDescriptor, about, input string) func(string) bool {
	paths := regexp.MustCompile(`/v3/[^"]+`).FindAllString(fmt.Sprint(m.Options()), -1)
	if len(paths) == 0 && m.Name() != "RangeStream" {
		r.t.Errorf("%s has no path in JSON", m.Name())
	}
	var things *strings.Replacer
	try := func(send func(body string) string) bool {
		if things == nil {
			things = r.ownersThings(clients["owner"], about)
		}
		said := send(things.Replace(input))
		if strings.Contains(said, "permission denied") || strings.Contains(said, "user name is empty") {
			return false
		}
		if strings.HasPrefix(about, "lists") {
			return strings.Contains(said, things.Replace("$LEASE"))
		}
		if input != `{}` && strings.Contains(said, "error") {
			r.t.Errorf("%s (%s): %s", m.Name(), about, said)
		}
		things = nil // used up
		return true
	}
	return func(who string) bool {
		allowed := try(func(body string) string { return r.byGRPC(clients[who], m, body) })
		for _, path := range paths {
			if allowed != try(func(body string) string { _, text := r.first(who, "POST", r.url(r.etcd[0])+path, body); return text }) {
				r.t.Errorf("%s (%s) by %s: gRPC says %v, JSON does not", path, about, who, allowed)
			}
		}
		return allowed
	}
}

func (r *callsRig) ownersThings(owner *clientv3.Client, about string) *strings.Replacer {
	var lease clientv3.LeaseID
	if about != "" {
		lease = must.Get(owner.Grant(short(r.t), 600))(r.t).ID
	}
	held := "/service/crm/members/c1"
	if about == "lock" {
		held = fmt.Sprintf("/service/crm/lock/%x", lease)
	} else if strings.Contains(about, "used") {
		held = "/service/crm/held"
	}
	if about != "" && !strings.Contains(about, "fresh") {
		must.Get(owner.Put(short(r.t), held, "", clientv3.WithLease(lease)))(r.t)
	}
	quote := func(key string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(key)) + `"` }
	return strings.NewReplacer("$KEY", quote("/service/crm/k"), "$HELD", quote(held), "$LEASE", fmt.Sprint(lease))
}

// byGRPC returns the first answer to a call, or its error.
func (r *callsRig) byGRPC(c *clientv3.Client, m protoreflect.MethodDescriptor, body string) string {
	ctx, cancel := context.WithTimeout(r.t.Context(), lab.DefaultTimeout)
	defer cancel()
	in, out := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
	must.NoError(r.t, protojson.Unmarshal([]byte(body), in))
	stream := must.Get(c.ActiveConnection().NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())))(r.t)
	_ = stream.SendMsg(in) // the answer says why not
	if err := stream.RecvMsg(out); err != nil {
		return err.Error()
	}
	return out.String()
}
