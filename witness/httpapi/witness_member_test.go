package httpapi_test

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership"
)

// fakeMembership records its calls. It refuses changes to a witness called "full".
type fakeMembership struct{ asked []string }

func (m *fakeMembership) ChangeMembership(_ context.Context, c membership.Change) (membership.ChangeEvaluation, error) {
	m.asked = append(m.asked,
		strings.TrimSpace(c.Op+" "+c.Name+" "+c.Replacement+" "+c.Peer+" "+c.By+strings.Join(c.Override, "+")))
	if c.Name == "full" {
		return membership.ChangeEvaluation{}, &entry.Error{Code: entry.CodeConflict, Msg: "another change is under way"}
	}
	return membership.ChangeEvaluation{}, nil
}

func (m *fakeMembership) EvaluateMembershipChange(
	_ context.Context, c membership.Change,
) (membership.ChangeEvaluation, error) {
	m.asked = append(m.asked, "judge "+c.Op)
	return membership.ChangeEvaluation{Rule: "witness.spare"}, nil
}

func (m *fakeMembership) TransferLeadership(_ context.Context, name string) error {
	m.asked = append(m.asked, "lead "+name)
	return errors.New("not a domain error")
}

func TestMembers(t *testing.T) {
	d := newDemo(t)
	m := &fakeMembership{}

	expectJSON[httpapi.Error](d, http.StatusNotFound, "DELETE", "/v1/witnesses/w3", "")
	d.rebuildAPI(httpapi.Options{Membership: m})
	if got := getJSON[adminapi.WitnessesBody](d, "/v1/witnesses"); got.Leader != "w1" || len(got.Witnesses) != 3 {
		t.Errorf("members: %+v", got)
	}
	expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "POST", "/v1/witnesses",
		`{"name":"w4","peer":"10.1.0.4:7001"}`)
	expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "DELETE", "/v1/witnesses/w3", "")
	expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "POST", "/v1/witnesses/w3/replace",
		`{"name":"w5","peer":"10.1.0.5:7001","by":"anna"}`)
	expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "POST", "/v1/witnesses/w3/vote",
		`{"vote":false,"override":["witness.spare"]}`)
	got := expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "DELETE", "/v1/witnesses/w3?dry_run=true", "")
	if got.Verdict == nil || got.Verdict.Rule != "witness.spare" {
		t.Errorf("a dry run answers %+v", got.Verdict)
	}
	expectJSON[httpapi.Error](d, http.StatusConflict, "POST", "/v1/witnesses", `{"name":"full","peer":"10.1.0.4:7001"}`)
	expectJSON[httpapi.Error](d, http.StatusInternalServerError, "POST", "/v1/leader", `{"to":"w2"}`)
	expectJSON[httpapi.Error](d, http.StatusBadRequest, "POST", "/v1/witnesses", `{"name":"w4"}`)
	if asked := []string{
		"add w4  10.1.0.4:7001", "remove w3", "replace w3 w5 10.1.0.5:7001 anna", "demote w3   witness.spare",
		"judge remove",
		"add full  10.1.0.4:7001", "lead w2",
	}; !reflect.DeepEqual(m.asked, asked) {
		t.Errorf("asked for %q", m.asked)
	}
}

// lateMembershipBackend learns of a removed witness only when Barrier is called, as a follower
// does.
type lateMembershipBackend struct {
	*memapi.Backend
	heard bool
}

func (l *lateMembershipBackend) Barrier(ctx context.Context) error {
	l.heard = true
	return l.Backend.Barrier(ctx)
}

func (l *lateMembershipBackend) NodeInfo() httpapi.NodeInfo {
	n := l.Backend.NodeInfo()
	if l.heard {
		n.Witnesses = n.Witnesses[:2]
	}
	return n
}

func TestResponseReflectsTheMembershipChange(t *testing.T) {
	d := newDemo(t)
	d.rebuildAPI(httpapi.Options{Backend: &lateMembershipBackend{Backend: d.mem}, Membership: &fakeMembership{}})
	if got := expectJSON[adminapi.WitnessesBody](d, http.StatusOK, "DELETE", "/v1/witnesses/w3", ""); len(
		got.Witnesses,
	) != 2 {
		t.Errorf("after w3 was removed: %+v", got.Witnesses)
	}
}
