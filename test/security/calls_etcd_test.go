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

// etcdInputs holds the request bodies for each etcd method, by the name of the variant in
// docs/reference/permissions.md. A method that is not listed is called with an empty request.
//
// $LEASE is a lease of the caller "owner". Depending on the variant, that lease is fresh, or is
// attached to a lock, a Patroni member key or another key. $HELD is the attached key, and $KEY is
// an unrelated key of the same cluster.
var etcdInputs = map[string]map[string]string{
	"Range": {"": `{"key":$KEY}`}, "Watch": {"": `{"create_request":{"key":$KEY}}`}, "LeaseGrant": {"": `{"TTL":600}`},
	"Alarm":       {"": `{}`, "disarm": `{"action":"DEACTIVATE"}`},
	"DeleteRange": {"": `{"key":$KEY}`, "lock": `{"key":$HELD}`},
	"Put": {
		"":                               `{"key":$KEY}`,
		"lock":                           `{"key":$HELD}`,
		"fresh lease":                    `{"key":$HELD,"lease":$LEASE}`,
		"used lease":                     `{"key":$HELD,"lease":$LEASE}`,
		"Patroni's lease":                `{"key":$HELD,"lease":$LEASE}`,
		"another key on Patroni's lease": `{"key":$KEY,"lease":$LEASE}`,
	},
	"Txn": {
		"":           `{"failure":[{"request_put":{"key":$KEY}}]}`,
		"compare":    `{"compare":[{"key":$KEY}]}`,
		"lock":       `{"success":[{"request_delete_range":{"key":$HELD}}]}`,
		"used lease": `{"success":[{"request_txn":{"success":[{"request_put":{"key":$HELD,"lease":$LEASE}}]}}]}`,
	},
	"LeaseRevoke": leaseInputs, "LeaseKeepAlive": leaseInputs, "LeaseTimeToLive": leaseInputs,
	"LeaseLeases": {"": `{}`, "lists a fresh lease": `{}`, "lists a used lease": `{}`},
}

// leaseInputs holds the request bodies for the methods that take a lease ID.
var leaseInputs = map[string]string{
	"fresh lease":     `{"ID":$LEASE}`,
	"used lease":      `{"ID":$LEASE}`,
	"Patroni's lease": `{"ID":$LEASE}`,
}

// etcdProbes returns a probe for each plain HTTP path and each variant of each method of the etcd
// API.
func (r *callsFixture) etcdProbes() callProbes {
	clients := map[string]*clientv3.Client{}
	for name, c := range r.callers {
		if !strings.HasSuffix(name, "node") {
			clients[name] = must.Get(c.newEtcdClient(""))(r.t)
		}
	}
	probes := callProbes{}
	methods, httpPaths := etcdapi.Endpoints()
	for _, path := range httpPaths {
		probes["GET "+path] = func(callerName string) bool {
			code, _ := r.sendRequest(callerName, "GET", r.baseURL(r.etcdAddrs[0])+path, "")
			return code == 200
		}
	}
	for _, name := range methods {
		descriptor := must.Get(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)))(r.t)
		method := descriptor.(protoreflect.MethodDescriptor)
		inputs := etcdInputs[string(method.Name())]
		if inputs == nil {
			inputs = map[string]string{"": `{}`}
		}
		for variant, input := range inputs {
			probes[strings.TrimSuffix(fmt.Sprintf("%s (%s)", method.Name(), variant), " ()")] = r.newEtcdProbe(clients,
				method, variant, input)
		}
	}
	return probes
}

// newEtcdProbe returns a probe that calls a method by gRPC and through each of its JSON paths. The
// probe reports whether the named caller was allowed, and fails the test if gRPC and JSON disagree.
func (r *callsFixture) newEtcdProbe(
	clients map[string]*clientv3.Client, method protoreflect.MethodDescriptor, variant, input string,
) func(string) bool {
	paths := regexp.MustCompile(`/v3/[^"]+`).FindAllString(fmt.Sprint(method.Options()), -1)
	if len(paths) == 0 && method.Name() != "RangeStream" {
		r.t.Errorf("%s has no path in JSON", method.Name())
	}
	var placeholders *strings.Replacer
	isAllowed := func(send func(body string) string) bool {
		if placeholders == nil {
			placeholders = r.prepareOwnerResources(clients["owner"], variant)
		}
		response := send(placeholders.Replace(input))
		if strings.Contains(response, "permission denied") || strings.Contains(response, "user name is empty") {
			return false
		}
		if strings.HasPrefix(variant, "lists") {
			return strings.Contains(response, placeholders.Replace("$LEASE"))
		}
		if input != `{}` && strings.Contains(response, "error") {
			r.t.Errorf("%s (%s): %s", method.Name(), variant, response)
		}
		placeholders = nil // The call may have changed the lease or the key, so the next call gets new ones.
		return true
	}
	return func(callerName string) bool {
		allowed := isAllowed(func(body string) string { return r.callGRPC(clients[callerName], method, body) })
		for _, path := range paths {
			if allowed != isAllowed(func(body string) string {
				_, text := r.sendRequest(callerName, "POST", r.baseURL(r.etcdAddrs[0])+path, body)
				return text
			}) {
				r.t.Errorf("%s (%s) by %s: gRPC returned allowed=%v, but JSON returned the opposite",
					path, variant, callerName, allowed)
			}
		}
		return allowed
	}
}

// prepareOwnerResources creates the lease and the key that a variant needs, as the caller "owner".
// It returns the values for the placeholders in etcdInputs.
func (r *callsFixture) prepareOwnerResources(owner *clientv3.Client, variant string) *strings.Replacer {
	var lease clientv3.LeaseID
	if variant != "" {
		lease = must.Get(owner.Grant(shortContext(r.t), 600))(r.t).ID
	}
	held := "/service/crm/members/c1"
	if variant == "lock" {
		held = fmt.Sprintf("/service/crm/lock/%x", lease)
	} else if strings.Contains(variant, "used") {
		held = "/service/crm/held"
	}
	if variant != "" && !strings.Contains(variant, "fresh") {
		must.Get(owner.Put(shortContext(r.t), held, "", clientv3.WithLease(lease)))(r.t)
	}
	quote := func(key string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(key)) + `"` }
	return strings.NewReplacer("$KEY", quote("/service/crm/k"), "$HELD", quote(held), "$LEASE", fmt.Sprint(lease))
}

// callGRPC calls a method with a request that is given as JSON. It returns the text of the first
// response or of the error.
func (r *callsFixture) callGRPC(c *clientv3.Client, method protoreflect.MethodDescriptor, body string) string {
	ctx, cancel := context.WithTimeout(r.t.Context(), lab.DefaultTimeout)
	defer cancel()
	in, out := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
	must.NoError(r.t, protojson.Unmarshal([]byte(body), in))
	fullName := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	stream := must.Get(c.ActiveConnection().NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fullName))(r.t)
	_ = stream.SendMsg(in) // RecvMsg reports the reason for a failure.
	if err := stream.RecvMsg(out); err != nil {
		return err.Error()
	}
	return out.String()
}
