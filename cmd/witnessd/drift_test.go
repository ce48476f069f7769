package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"quorate/witness/httpapi"
)

// TestDrift: every witness reports about itself to every other one, and what
// differs is told by name.
func TestDrift(t *testing.T) {
	c := startTrio(t)
	var body httpapi.DriftBody
	c.eventually("three reports", func() error {
		res, err := http.Get("http://" + c.nodes[1].HTTP + "/v1/drift")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if err := json.NewDecoder(res.Body).Decode(&body); err != nil {
			return err
		}
		if len(body.Reports) != 3 {
			return fmt.Errorf("%+v", body.Findings)
		}
		return nil
	})
	if len(body.Findings) != 0 {
		t.Errorf("witnesses that are alike: %+v", body.Findings)
	}
	if got := body.Reports[0]; got.Node != "w1" || got.Settings["timing.heartbeat"] != "1s" || got.Wall == 0 {
		t.Errorf("%+v", got)
	}

	c.stop[2]()
	_, found := c.nodes[0].drift.Look(t.Context())
	if len(found) != 1 || found[0].ID != "drift.silent" || !slices.Equal(found[0].Nodes, []string{"w3"}) {
		t.Errorf("with w3 away: %+v", found)
	}
	res, err := http.Get("http://" + c.nodes[0].HTTP + "/v1/status")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var status httpapi.StatusBody
	if err := json.NewDecoder(res.Body).Decode(&status); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(status.Attention, func(a httpapi.Attention) bool { return strings.Contains(a.Text, "w3 gives no report") }) {
		t.Errorf("the status does not tell: %+v", status.Attention)
	}
}
