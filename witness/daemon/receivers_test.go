package daemon

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// Each of three real witnesses can decrypt the secret URL of a receiver, and no response reveals
// that URL.
func TestReceiverTestUsesSecretURLWithoutRevealingIt(t *testing.T) {
	t.Parallel()
	chat, untrusted := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/hush" {
			http.NotFound(w, r)
		}
	})), httptest.NewTLSServer(nil)
	defer chat.Close()
	defer untrusted.Close()
	const config = "receivers:\n- {name: chat, driver: slack, settings: {secret: %s/hush}}\n" +
		"- {name: typo, driver: teams, settings: {secret: %s/hush2}}"
	c := startTestCluster(t)
	c.applyConfig(1, fmt.Sprintf(config, chat.URL, chat.URL))
	c.eventually("all deliver", func() error {
		_, raw := c.callAPI(0, "POST", "/v1/receivers/chat/test", "")
		return errorUnless(bytes.Count(raw, []byte(`"accepted":true`)) == 3, string(raw))
	})
	_, tested := c.callAPI(2, "POST", "/v1/receivers/typo/test", "")
	must.Equal(t, bytes.Count(tested, []byte("returned 404")), 3, string(tested))
	_, shown := c.callAPI(0, "GET", "/v1/config", "")
	_, checked := c.callWithQuorum(0, "POST", "/v1/config/validate?receivers=true",
		strings.Replace(fmt.Sprintf(config, "X", untrusted.URL), "X/hush", `"********"`, 1))
	must.Contain(t, string(checked), `"valid":false`, `"line":3`, "is not trusted")
	must.Contain(t, string(checked), `"receiver_tests":{"chat":true,"typo":false}`)
	must.Equal(t, bytes.Count(checked, []byte("chat")), 1, string(checked))
	must.Equal(t, bytes.Contains(bytes.Join([][]byte{tested, shown, checked}, nil), []byte("hush")), false)
}
