package pacemaker

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
)

// newDriverAndResource returns a driver, a function that runs an action of its resource, and a
// function that calls Demote. Both functions check once and do not wait. The resource's lease check
// returns *leaseErr.
func newDriverAndResource(
	t *testing.T, leaseErr *error,
) (p *pacemaker, do func(action string) int, demote func() error) {
	p = &pacemaker{lease: "shop", markerFiles: markerFiles(filepath.Join(t.TempDir(), "shop"))}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	return p, func(action string) int {
		code, _ := Resource{"shop", func() error { return *leaseErr }}.runActionWithMarkers(canceled, p.markerFiles,
			action, io.Discard)
		return code
	}, func() error { return p.Demote(canceled) }
}

// TestOnlyStopEndsADemotion checks that the resource starts only with the lease and after Promote,
// and that Demote succeeds only after the stop action.
func TestOnlyStopEndsADemotion(t *testing.T) {
	var leaseErr error
	p, do, demote := newDriverAndResource(t, &leaseErr)
	want := func(action string, code int) {
		t.Helper()
		if got := do(action); got != code {
			t.Fatalf("%s: %d, want %d", action, got, code)
		}
	}
	want("start", OCFErrGeneric) // The lease is held, but Promote has not been called.
	must.NoError(t, p.Promote(t.Context(), driver.Holder{}))
	leaseErr = errors.New("the agent was killed, and has left its mark")
	want("start", OCFErrGeneric)
	want("monitor", OCFNotRunning)
	leaseErr = nil
	want("start", OCFSuccess)
	want("stop", OCFSuccess)
	want("start", OCFErrGeneric) // A restart needs a new promotion, because the agent may have seen the stop.
	must.NoError(t, errors.Join(demote(), p.Promote(t.Context(), driver.Holder{})))
	want("start", OCFSuccess)
	want("monitor", OCFSuccess)
	if demote() == nil {
		t.Fatal("demoted while the resource runs")
	}
	want("monitor", OCFErrGeneric)
	want("stop", OCFSuccess)
	must.NoError(t, demote())
	want("start", OCFErrGeneric)
	want("promote", OCFErrUnimplemented)
}

// TestStartRacesWithDemotion checks that a start action fails if Demote runs during either of its
// lease checks, and that Demote succeeds only before the action has created markerActive.
func TestStartRacesWithDemotion(t *testing.T) {
	p, _, demote := newDriverAndResource(t, nil)
	for at := 1; at <= 2; at++ { // A start action checks the lease twice.
		must.NoError(t, errors.Join(p.removeMarker(markerActive), p.createMarker(markerHeld)))
		checks, demoted := 0, false
		ctx, cancel := context.WithCancel(t.Context())
		err := Resource{"shop", func() error {
			if checks++; checks == at {
				demoted = demote() == nil
				cancel()
			}
			return nil
		}}.start(ctx, p.markerFiles)
		if cancel(); err == nil || demoted != (at == 1) {
			t.Errorf("at check %d: start returned %v with demoted=%v", at, err, demoted)
		}
	}
}

func TestWantedMarkerEndsWithStartAction(t *testing.T) {
	p, _, _ := newDriverAndResource(t, nil)
	announcement := must.Get(p.announceStart())(t)
	if !p.isStartWaiting() {
		t.Error("not wanted")
	}
	if must.NoError(t, announcement.Close()); p.isStartWaiting() {
		t.Error("still wanted")
	}
}

// sampleCIB is the output of Pacemaker 2.1.5, without the parts that the driver does not read.
const sampleCIB = `<cib have-quorum="1"><configuration>
<crm_config><cluster_property_set><nvpair name="option" value="true"/></cluster_property_set></crm_config>
<nodes><node uname="n1"><instance_attributes><nvpair name="lasting" value="on"/></instance_attributes></node></nodes>
<resources><group id="shop"><!--first-->
<primitive id="shop-lease" provider="quorate" type="lease"><instance_attributes><nvpair name="lease" value="shop"/></instance_attributes></primitive>
<primitive id="svc"/></group></resources>
<constraints><rsc_ticket id="tie" rsc="shop" ticket="T"/><rsc_ticket id="other" rsc="mail" ticket="U"/></constraints></configuration>
<status><node_state uname="n1" join="member"><transient_attributes><instance_attributes><nvpair name="transient" value="INFINITY"/></instance_attributes></transient_attributes></node_state>
<tickets><ticket_state id="T" granted="true"/></tickets></status></cib>`

// parseSampleCIB parses sampleCIB after replacing the given pairs of old and new strings.
func parseSampleCIB(t *testing.T, replace ...string) *cib {
	c := new(cib)
	must.NoError(t, xml.Unmarshal([]byte(strings.NewReplacer(replace...).Replace(sampleCIB)), c))
	return c
}

func TestCheckNodeEligible(t *testing.T) {
	// Each case has a text in sampleCIB, its replacement, and a part of the expected error.
	for _, tt := range [][3]string{
		{"transient\"", "fail-count-svc2#start_0\"", ""},
		{"transient\"", "fail-count-svc#start_0\"", "svc has failed"},
		{`"member"`, `"down"`, "not joined"},
		{`quorum="1"`, `quorum="0"`, "no quorum"},
		{"lasting", "standby", "standby"},
		{"option", "maintenance-mode", "maintenance"},
		{`value="shop"`, `value="mail"`, "no ocf:quorate:lease resource"},
		{"<!--first-->", `<primitive id="fs"/>`, "fs would run without the lease"},
		{`"U"`, `"T"`, "rsc_ticket constraint other"},
	} {
		var got string
		if err := parseSampleCIB(t, tt[0], tt[1]).checkNodeEligible("n1", "shop", "T"); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt[2]) || (got == "") != (tt[2] == "") {
			t.Errorf("with %s: %q, want %q", tt[1], got, tt[2])
		}
	}
	fenced := parseSampleCIB(t, "</resources>", `<primitive type="fence_witness"><instance_attributes><nvpair `+
		`name="cluster" value="shop"/></instance_attributes></primitive></resources>`)
	if fenced.checkNodeEligible("n1", "shop", "") == nil || fenced.checkNodeEligible("n1", "shop", "T") != nil {
		t.Error("fence_witness needs a ticket, and nothing else")
	}
	withoutHolder := parseSampleCIB(t)
	withHolder := parseSampleCIB(t, `"transient"`, `"lease-shop"`)
	if !withoutHolder.isTicketOrphaned("T", "lease-shop") || withHolder.isTicketOrphaned("T", "lease-shop") {
		t.Error("a ticket is left over if no node holds the lease, and only then")
	}
}

// TestFollowAndStatusShareTheCIB checks that Follow neither uses nor discards the CIB that Status
// keeps for a slow Pacemaker. With the race detector, it also checks concurrent calls.
func TestFollowAndStatusShareTheCIB(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, output := range map[string]string{"cibadmin": sampleCIB, "crm_node": "n1", "crm_ticket": ""} {
		must.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho '"+output+"'\n"), 0o700))
	}
	p, _, _ := newDriverAndResource(t, new(error))
	p.Ticket = "T"
	followErr := make(chan error, 1)
	follow := func(ctx context.Context) {
		_, err := p.Follow(ctx, driver.Holder{})
		followErr <- err
	}
	go follow(t.Context())
	before := must.Get(p.Status(t.Context()))(t)
	must.NoError(t, <-followErr)

	expired, cancel := context.WithCancel(t.Context())
	cancel()
	follow(expired)
	must.Contain(t, fmt.Sprint(<-followErr), "cannot query Pacemaker")
	must.Equal(t, must.Get(p.Status(expired))(t).IneligibleReason, before.IneligibleReason)
}
