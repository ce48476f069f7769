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

// The tests with real servers are in test/recovery/postgresdriver. These servers do not know the password.
func TestPasswordIsNotRevealedToAnImpostor(t *testing.T) {
	t.Setenv("PGREQUIREAUTH", "none,password,md5") // The variables of libpq must have no effect.
	t.Setenv("PGSSLMODE", "verify-full")
	t.Setenv("PGCONNECT_TIMEOUT", "never")
	for _, request := range []pgproto3.BackendMessage{
		&pgproto3.AuthenticationOk{}, &pgproto3.AuthenticationCleartextPassword{}, &pgproto3.AuthenticationMD5Password{},
	} {
		near, far := net.Pipe()
		received := make(chan []byte)
		go func() { _, _ = far.Write(must.Get(request.Encode(nil))(t)) }()
		go func() {
			all, _ := io.ReadAll(far)
			received <- all
		}()
		_, err := Open(t.Context(), near, Config{User: "u", Password: "sesame"})
		if err == nil || !strings.Contains(err.Error(), "did not request SCRAM") {
			t.Fatalf("%T: %v", request, err)
		}
		if all := <-received; bytes.Contains(all, []byte("sesame")) || bytes.Contains(all, []byte("md5")) {
			t.Errorf("%T: the client has sent %q", request, all)
		}
	}
}
