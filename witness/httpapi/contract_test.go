package httpapi_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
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
		{api.RequestBody{}, httpapi.RequestBody{}},
		{api.Host{}, httpapi.HostView{}},
		{api.Cluster{}, httpapi.ClusterView{}},
		{api.EventsBody{}, httpapi.EventsBody{}},
	} {
		checkSubset(t, reflect.TypeOf(pair[0]), reflect.TypeOf(pair[1]))
	}
}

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
		for field := range client.Fields() {
			sent, ok := server.FieldByName(field.Name)
			if !ok || sent.Tag.Get("json") != field.Tag.Get("json") {
				t.Errorf("%v has no field that matches %v.%s", server, client, field.Name)
				continue
			}
			checkSubset(t, field.Type, sent.Type)
		}
	}
}

func TestClientConstantsMatchTheState(t *testing.T) {
	for client, stored := range map[any]any{
		api.StatusPending:     cluster.StatusPending,
		api.StatusApproval:    cluster.StatusApproval,
		api.StatusRunning:     cluster.StatusRunning,
		api.StatusDone:        cluster.StatusDone,
		api.StatusRefused:     cluster.StatusRefused,
		api.StatusFailed:      cluster.StatusFailed,
		api.GradeObserved:     host.GradeObserved,
		api.GradeFeeds:        host.GradeFeeds,
		api.GradeSelf:         host.GradeSelf,
		api.GradePerson:       host.GradePerson,
		api.StepHook:          recovery.StepHook,
		api.StepCheck:         recovery.StepCheck,
		api.CommandBackup:     recovery.CommandBackup,
		api.CommandRestore:    recovery.CommandRestore,
		api.ExecutionFailover: recovery.ModeFailover,
		api.VerdictYes:        health.Yes,
		api.VerdictNo:         health.No,
	} {
		must.Equal(t, fmt.Sprint(client), fmt.Sprint(stored))
	}
}
