package httpapi_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/recovery"
)

// Some types in package api have only a part of the fields that the server sends. A field that the
// server has renamed would silently decode as zero, so each one must exist with the same kind.
func TestClientTypesMatchTheResponses(t *testing.T) {
	for _, pair := range [][2]any{
		{api.Error{}, httpapi.Error{}},
		{api.RequestStatusBody{}, adminapi.RequestStatusBody{}},
		{api.Host{}, adminapi.HostView{}},
		{api.Cluster{}, adminapi.ClusterView{}},
		{api.EventsBody{}, adminapi.EventsBody{}},
	} {
		checkSubset(t, reflect.TypeOf(pair[0]), reflect.TypeOf(pair[1]))
	}
}

// checkSubset checks recursively that each field of the client's type exists in the server's type,
// with the same JSON tag and kind.
func checkSubset(t *testing.T, client, server reflect.Type) {
	t.Helper()
	switch {
	case client == server:
	case client.Kind() == reflect.Pointer:
		checkSubset(t, client.Elem(), server)
	case server.Kind() == reflect.Pointer:
		checkSubset(t, client, server.Elem())
	case client.Kind() != server.Kind():
		t.Errorf("the client decodes %v as %v", server, client)
	case client.Kind() == reflect.Slice:
		checkSubset(t, client.Elem(), server.Elem())
	case client.Kind() == reflect.Struct:
		sent := reflect.VisibleFields(server)
		for field := range client.Fields() {
			i := slices.IndexFunc(sent, func(other reflect.StructField) bool {
				tag := field.Tag.Get("json")
				return other.Tag.Get("json") == tag && (tag != "" || other.Name == field.Name)
			})
			if i < 0 {
				t.Errorf("%v has no field that matches %v.%s", server, client, field.Name)
				continue
			}
			checkSubset(t, field.Type, sent[i].Type)
		}
	}
}

func TestClientConstantsMatchTheState(t *testing.T) {
	for client, stored := range map[any]any{
		api.StatusPending:           cluster.StatusPending,
		api.StatusAwaitingApproval:  cluster.StatusAwaitingApproval,
		api.StatusRunning:           cluster.StatusRunning,
		api.StatusDone:              cluster.StatusDone,
		api.StatusRefused:           cluster.StatusRefused,
		api.StatusFailed:            cluster.StatusFailed,
		api.EvidenceObservedOff:     host.EvidenceObservedOff,
		api.EvidenceFeedsOff:        host.EvidenceFeedsOff,
		api.EvidenceSyncReplication: host.EvidenceSyncReplication,
		api.EvidenceUnknown:         host.EvidenceUnknown,
		api.OutcomeConfirmed:        cluster.OutcomeConfirmed,
		api.OutcomeUnknown:          cluster.OutcomeUnknown,
		api.EvidenceSelfFenced:      host.EvidenceSelfFenced,
		api.EvidenceOperator:        host.EvidenceOperator,
		api.StepHook:                recovery.StepHook,
		api.StepCheck:               recovery.StepCheck,
		api.CommandBackup:           recovery.CommandBackup,
		api.CommandRestore:          recovery.CommandRestore,
		api.ExecutionFailover:       recovery.ModeFailover,
		api.VerdictYes:              health.Yes,
		api.VerdictNo:               health.No,
	} {
		must.Equal(t, fmt.Sprint(client), fmt.Sprint(stored))
	}
}

// A change to the stored format must not change the API, and the reverse. The exceptions are the
// configuration, which is one document everywhere, and the text of a remedy.
func TestAPIHasNoStoredTypes(t *testing.T) {
	stored, shared := map[reflect.Type]bool{}, map[reflect.Type]bool{}
	for _, root := range []any{witness.State{}, lease.State{}, corosync.Quorum{}} {
		addTypes(stored, reflect.TypeOf(root))
	}
	addTypes(shared, reflect.TypeFor[witness.Config]())
	addTypes(shared, reflect.TypeFor[api.Remedy]())
	must.Equal(t, stored[reflect.TypeFor[cluster.Phase]()], true)
	d := newDemo(t)
	d.expectStatus(200, "GET", "/openapi.json", "") // The first request registers the schemas.
	for _, schema := range d.api.SchemaTypes() {
		used := []reflect.Type{schema}
		for _, field := range reflect.VisibleFields(schema) {
			used = append(used, field.Type)
		}
		for _, typ := range used {
			if typ.Kind() == reflect.Pointer {
				typ = typ.Elem()
			}
			isStoredStruct := stored[typ] && !shared[typ] && typ.Kind() == reflect.Struct
			if isStoredStruct || typ == reflect.TypeFor[time.Duration]() || typ == reflect.TypeFor[entry.Time]() {
				t.Errorf("%v exposes %v; convert it in package apiconv", schema, typ)
			}
		}
	}
}

// addTypes adds a type and all types that it contains.
func addTypes(set map[reflect.Type]bool, typ reflect.Type) {
	if set[typ] {
		return
	}
	set[typ] = true
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		addTypes(set, typ.Elem())
	case reflect.Struct:
		for field := range typ.Fields() {
			addTypes(set, field.Type)
		}
	}
}
