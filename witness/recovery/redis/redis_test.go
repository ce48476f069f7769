package redis

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

func TestSettings(t *testing.T) {
	for _, c := range []struct {
		settings map[string]string
		want     string // want is a part of the error, or "" if the settings are valid.
	}{
		{nil, ""},
		{map[string]string{"password": "x", "tls": "off", "database": "3"}, ""},
		{map[string]string{"password": "x", "tls": "require"}, ""},
		{map[string]string{"password": "x"}, "unencrypted"},
		{map[string]string{"tls": "prefer"}, "`require` or `off`"},
		{map[string]string{"user": "probe"}, "`password` is required"},
		{map[string]string{"database": "shop"}, "not a database number"},
		{map[string]string{"server_name": "db"}, "`server_name` requires `ca`"},
	} {
		_, err := Open(synthetic.Env{}, &recovery.EndpointSpec{}, c.settings)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q", c.settings, err, c.want)
		}
	}
}

func TestResponsesAreLimited(t *testing.T) {
	bulk := func(length string, n int) string { return "$" + length + "\r\n" + strings.Repeat("x", n) + "\r\n" }
	for i, c := range []struct {
		response string
		want     error
	}{
		{"+PONG\r\n:12345678901\r\n$-1\r\n", nil},
		{bulk("99999", 99_999), nil},
		{bulk("100000", 100_000), errUnexpectedResponse},
		{"*1\r\n:1\r\n", errUnexpectedResponse},
	} {
		client, server := net.Pipe()
		go func() {
			_, _ = io.WriteString(server, c.response) // The client may stop reading.
			server.Close()
		}()
		if _, err := io.ReadAll(&limitedConn{Conn: client}); !errors.Is(err, c.want) {
			t.Errorf("response %d: got %v, want %v", i, err, c.want)
		}
		client.Close()
	}
}
