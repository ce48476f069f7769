package pgclient

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/quorate/quorate/test/must"
)

// TestPasswordIsNotRevealedToAnImpostor uses fake servers that do not know the password. The tests
// with real servers are in test/recovery/postgresdriver.
func TestPasswordIsNotRevealedToAnImpostor(t *testing.T) {
	t.Setenv("PGREQUIREAUTH", "none,password,md5") // The variables of libpq must have no effect.
	t.Setenv("PGSSLMODE", "verify-full")
	t.Setenv("PGCONNECT_TIMEOUT", "never")
	for _, request := range []pgproto3.BackendMessage{
		&pgproto3.AuthenticationOk{},
		&pgproto3.AuthenticationCleartextPassword{},
		&pgproto3.AuthenticationMD5Password{},
	} {
		client, server := net.Pipe()
		received := make(chan []byte)
		go func() { _, _ = server.Write(must.Get(request.Encode(nil))(t)) }()
		go func() {
			all, _ := io.ReadAll(server)
			received <- all
		}()
		_, err := Open(t.Context(), client, Config{User: "u", Password: "sesame"})
		if err == nil || !strings.Contains(err.Error(), "password was not sent") {
			t.Fatalf("%T: %v", request, err)
		}
		if all := <-received; bytes.Contains(all, []byte("sesame")) || bytes.Contains(all, []byte("md5")) {
			t.Errorf("%T: the client has sent %q", request, all)
		}
	}
}
