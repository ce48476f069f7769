package pacemaker

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
)

// halves returns a driver and its resource. Each action and each Demote looks once, and does not wait.
func halves(t *testing.T, holds *error) (p *pacemaker, do func(action string) int, demote func() error) {
	p = &pacemaker{lease: "shop", marks: marks(filepath.Join(t.TempDir(), "shop"))}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	return p, func(action string) int {
		code, _ := Resource{"shop", func() error { return *holds }}.do(over, p.marks, action, io.Discard)
		return code
	}, func() error { return p.Demote(over) }
}

func TestOnlyStopEndsADemotion(t *testing.T) {
	var holds error
	p, do, demote := halves(t, &holds)
	want := func(action string, code int) {
		t.Helper()
		if got := do(action); got != code {
			t.Fatalf("%s: %d, want %d", action, got, code)
		}
	}
	want("start", OCFErrGeneric) // granted, but not promoted
	must.NoError(t, p.Promote(t.Context(), driver.Holder{}))
	holds = errors.New("the agent was killed, and has left its mark")
	want("start", OCFErrGeneric)
	want("monitor", OCFNotRunning)
	holds = nil
	want("start", OCFSuccess)
	want("stop", OCFSuccess)
	want("start", OCFErrGeneric) // a restart needs a new epoch: the agent may have seen the stop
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

// A start that has seen the lease is overtaken by a whole demotion.
func TestStartAgainstDemotion(t *testing.T) {
	p, _, demote := halves(t, nil)
	for at := 1; at <= 2; at++ { // the two looks of a start
		must.NoError(t, errors.Join(p.clear(active), p.set(held)))
		looks, demoted := 0, false
		ctx, cancel := context.WithCancel(t.Context())
		err := Resource{"shop", func() error {
			if looks++; looks == at {
				demoted = demote() == nil
				cancel()
			}
			return nil
		}}.start(ctx, p.marks)
		if cancel(); err == nil || demoted != (at == 1) {
			t.Errorf("at look %d: start: %v; demoted: %v", at, err, demoted)
		}
	}
}

func TestAWishEndsWithItsStart(t *testing.T) {
	p, _, _ := halves(t, nil)
	wish := must.Get(p.want())(t)
	if !p.isWanted() {
		t.Error("not wanted")
	}
	if must.NoError(t, wish.Close()); p.isWanted() {
		t.Error("still wanted")
	}
}

// What Pacemaker 2.1.5 prints, without what is not read.
const sample = `<cib have-quorum="1"><configuration>
<crm_config><cluster_property_set><nvpair name="option" value="true"/></cluster_property_set></crm_config>
<nodes><node uname="n1"><instance_attributes><nvpair name="lasting" value="on"/></instance_attributes></node></nodes>
<resources><group id="shop"><!--first-->
<primitive id="shop-lease" provider="quorate" type="lease"><instance_attributes><nvpair name="lease" value="shop"/></instance_attributes></primitive>
<primitive id="svc"/></group></resources>
<constraints><rsc_ticket id="tie" rsc="shop" ticket="T"/><rsc_ticket id="other" rsc="mail" ticket="U"/></constraints></configuration>
<status><node_state uname="n1" join="member"><transient_attributes><instance_attributes><nvpair name="transient" value="INFINITY"/></instance_attributes></transient_attributes></node_state>
<tickets><ticket_state id="T" granted="true"/></tickets></status></cib>`

func parsed(t *testing.T, replace ...string) *cib {
	c := new(cib)
	must.NoError(t, xml.Unmarshal([]byte(strings.NewReplacer(replace...).Replace(sample)), c))
	return c
}

func TestUnfit(t *testing.T) {
	for _, tt := range [][3]string{
		{"transient\"", "fail-count-svc2#start_0\"", ""},
		{"transient\"", "fail-count-svc#start_0\"", "svc has failed"},
		{`"member"`, `"down"`, "not joined"},
		{`quorum="1"`, `quorum="0"`, "no quorum"},
		{"lasting", "standby", "standby"},
		{"option", "maintenance-mode", "maintenance"},
		{`value="shop"`, `value="mail"`, "no ocf:quorate:lease resource"},
		{"<!--first-->", `<primitive id="fs"/>`, "fs would run without the lease"},
		{`"U"`, `"T"`, "the ticket constraint other"},
	} {
		if got := parsed(t, tt[0], tt[1]).unfit("n1", "shop", "T"); !strings.Contains(got, tt[2]) || (got == "") != (tt[2] == "") {
			t.Errorf("with %s: %q, want %q", tt[1], got, tt[2])
		}
	}
	fenced := parsed(t, "</resources>", `<primitive type="fence_witness"><instance_attributes><nvpair name="cluster" value="shop"/></instance_attributes></primitive></resources>`)
	if fenced.unfit("n1", "shop", "") == "" || fenced.unfit("n1", "shop", "T") != "" {
		t.Error("fence_witness needs a ticket, and nothing else")
	}
	if !parsed(t).leftOver("T", "lease-shop") || parsed(t, `"transient"`, `"lease-shop"`).leftOver("T", "lease-shop") {
		t.Error("a ticket is left over if no node holds the lease, and only then")
	}
}
