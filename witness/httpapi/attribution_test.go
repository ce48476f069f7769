package httpapi_test

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/httpapi"
)

// ledger stands below the API wherever somebody can change something, and notes in
// whose name that happens.
type ledger struct {
	*httpapi.Memory
	mu   sync.Mutex
	seen []witness.Attribution
}

func (l *ledger) note(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if who := witness.AttributionOf(ctx); who != nil {
		l.seen = append(l.seen, *who)
	} else {
		l.seen = append(l.seen, witness.Attribution{})
	}
}

func (l *ledger) Propose(ctx context.Context, c witness.Command) (witness.Result, error) {
	l.note(ctx)
	return l.Memory.Propose(ctx, c)
}

func (l *ledger) JudgeMember(context.Context, witness.MemberChange) (witness.MemberVerdict, error) {
	return witness.MemberVerdict{}, nil
}

func (l *ledger) ChangeMember(ctx context.Context, _ witness.MemberChange) (witness.MemberVerdict, error) {
	l.note(ctx)
	return witness.MemberVerdict{}, nil
}
func (l *ledger) TransferLeadership(context.Context, string) error { return nil }

func (l *ledger) Seal(_ context.Context, cfg *witness.Config) (*witness.Config, error) {
	return cfg, nil
}

func (l *ledger) Rotate(ctx context.Context, _ string) (uint64, error) {
	l.note(ctx)
	return 1, nil
}

func (l *ledger) Invite(ctx context.Context, _, _ string, _ time.Duration, _ string) (string, error) {
	l.note(ctx)
	return "token", nil
}

func (l *ledger) Join(context.Context, httpapi.JoinOrder, string) (httpapi.JoinAnswer, error) {
	return httpapi.JoinAnswer{}, nil
}

func (l *ledger) Issue(ctx context.Context, _, _, _ string, _ time.Duration, _ string) (string, string, error) {
	l.note(ctx)
	return "", "", nil
}
func (l *ledger) Take(int64, []byte) error { return nil }

func (l *ledger) Install(ctx context.Context, _ string) (string, error) {
	l.note(ctx)
	return "1.0.0", nil
}

// Every operation that changes something keeps who asked, whom they named, why, and
// the ticket. One that is in neither table fails.
func TestEveryChangeSaysWho(t *testing.T) {
	changes := map[string]struct{ path, body string }{
		"set-appliance":     {"/v1/appliance", `{"settings":{}}`},
		"install-update":    {"/v1/update", ""},
		"add-member":        {"/v1/members", `{"name":"w4","peer":"x:1"}`},
		"remove-member":     {"/v1/members/w4", ""},
		"replace-member":    {"/v1/members/w4/replace", `{"name":"w5","peer":"x:1"}`},
		"set-vote":          {"/v1/members/w4/vote", `{"vote":true}`},
		"update-member":     {"/v1/members/w4/address", `{"peer":"10.0.0.4:7400"}`},
		"move-leader":       {"/v1/leader", `{"to":"w2"}`},
		"switchover":        {"/v1/clusters/demo/switchover", `{"reason":"r"}`},
		"prepare-cluster":   {"/v1/clusters/demo/prepare", `{"state":"prepare","reason":"r"}`},
		"fence":             {"/v1/fences", `{"op":"off","host":"db3","reason":"r"}`},
		"confirm-off":       {"/v1/hosts/db2/confirm-off", `{"reason":"r"}`},
		"approve":           {"/v1/requests/99999/approve", `{"reason":"r"}`},
		"deny":              {"/v1/requests/99999/deny", `{"reason":"r"}`},
		"put-config":        {"/v1/config?confirm=demo", "sites: [{name: new}]"},
		"patch-config":      {"/v1/config", "sites: [{name: new}]"},
		"delete-config":     {"/v1/config?name=cluster/demo&confirm=demo", ""},
		"rotate-secrets":    {"/v1/secrets/rotate", `{"reason":"r"}`},
		"order-zone-key":    {"/v1/zone-keys/db.example.org", `{}`},
		"order-pool":        {"/v1/pools/web", `{"state":"clear","reason":"r"}`},
		"invite":            {"/v1/invites", `{}`},
		"issue-certificate": {"/v1/certificates", `{"name":"admin","request":""}`},
		"set-principal":     {"/v1/access/principals/eve", `{"kind":"person","roles":[{"role":"viewer"}]}`},
		"drop-principal":    {"/v1/access/principals/half", ""},
		"new-token":         {"/v1/access/principals/viewer/tokens", `{}`},
		"revoke-token":      {"/v1/access/tokens/none", ""},
		"new-glass":         {"/v1/access/break-glass", `{"count":1}`},
		"review-access":     {"/v1/access/review", `{"principals":["viewer"],"reason":"r"}`},
		"close-cluster":     {"/v1/access/close/none", `{"reason":"r"}`},
	}
	reads := map[string]string{
		"validate-config":   "it only looks",
		"fence-test":        "it only looks",
		"epoch-token":       "it signs what is so",
		"make-backup":       "it is a copy for whoever asks",
		"confirm-appliance": "set-appliance is what counts",
		"put-update":        "install-update is what counts",
		"join":              "the invitation says who let it in",
		"break-glass":       "who and why are required, and there is no principal yet",
	}
	d, door := guarded(t)
	_, spec := d.call("GET", "/openapi.json", "", "Who", "viewer")
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	if err := json.Unmarshal([]byte(spec), &doc); err != nil {
		t.Fatal(err)
	}
	want := witness.Attribution{Principal: "admin", By: "Jörg Ann Lee", Reason: "kernel } update", Ticket: "CHG-4711"}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			tc, known := changes[op.OperationID]
			switch {
			case method == "get":
				continue
			case reads[op.OperationID] != "":
				continue
			case !known:
				t.Errorf("%s %s (%s): say in this test how it is called, or why nobody needs to know who did", method, path, op.OperationID)
				continue
			}
			d, _ := guarded(t)
			l := &ledger{Memory: d.mem}
			d.api = httpapi.New(httpapi.Options{
				Backend: l, Access: door, Membership: l, Secrets: l, Identity: l, Updates: l, Appliance: &box{},
				NewZoneKey: func(zone string, _ bool) (witness.AddZoneKey, error) {
					return witness.AddZoneKey{Key: witness.ZoneKey{Zone: zone, ID: "1"}}, nil
				},
			})
			last := d.mem.State().LastEvent()
			res, raw := d.call(strings.ToUpper(method), tc.path, tc.body, "Who", "admin",
				httpapi.HeaderBy, want.By, httpapi.HeaderReason, want.Reason, httpapi.HeaderTicket, want.Ticket)
			if len(l.seen) == 0 || l.seen[0] != want {
				t.Errorf("%s is in the name of %+v: %d %s", op.OperationID, l.seen, res.StatusCode, raw)
			}
			for _, ev := range d.mem.State().Events(last + 1) {
				if ev.Who == nil || *ev.Who != want {
					t.Errorf("%s: the event %q is in the name of %+v", op.OperationID, ev.Text, ev.Who)
				}
			}
		}
	}
}
