package httpapi_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/test/must"
)

// Time stands still in these tests, so no quota is refilled.

func TestCommandsOverTheQuotaStayOutOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		for range 150 {
			d.expectStatus(http.StatusOK, "POST", "/v1/clusters/demo/prepare", prepareBody, "Who", "operator")
		}
		index := d.mem.State().Index
		body := d.expectStatus(http.StatusTooManyRequests, "POST", "/v1/clusters/demo/switchover", `{"reason":"r"}`,
			"Who", "operator")
		assertContains(t, body, `"rule":"quota.commands"`, `"effect":"none"`, "operator for cluster demo")
		must.Equal(t, d.mem.State().Index, index)
		d.expectStatus(http.StatusOK, "POST", "/v1/clusters/demo/prepare", prepareBody, "Who", "admin")
	})
}

func TestLeaseReportsCannotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		configureLeases(t, d.mem, "noisy", "quiet")
		send := func(path, session, why, more string) int {
			body := fmt.Sprintf(`{"member":"a","session":%q,"report":{"ready":true,"reason":%q}%s}`, session, why, more)
			res, _ := d.doRequest("POST", "/v1/leases/"+path, body, "Who", "admin")
			return res.StatusCode
		}
		must.Equal(t, send("noisy/acquire", "0123456789", "", ""), http.StatusOK)
		index := d.mem.State().Index
		for i := range 250 {
			send("noisy/release", fmt.Sprint("unknown-", i), "", `,"leave":true`)
		}
		must.Equal(t, send("noisy/renew", "0123456789", "changed", ""), http.StatusOK)
		for i := range 250 {
			send("noisy/renew", "0123456789", fmt.Sprint(i), "")
		}
		must.Equal(t, send("noisy/renew", "0123456789", "changed", ""), http.StatusTooManyRequests)
		if added := d.mem.State().Index - index; added > 400 {
			t.Errorf("%d entries were added", added)
		}
		must.Equal(t, send("quiet/acquire", "0123456789", "", ""), http.StatusOK)
	})
}
