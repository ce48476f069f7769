package wire

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
)

// Real servers are in test/recovery/traps. These are those that do not know the password.
func TestImpostors(t *testing.T) {
	const sasl, salt = "\x0aSCRAM-SHA-256\x00\x00", "\x0bNONCEx,s=c2FsdA==,i="
	for want, script := range map[string][]string{
		"no password":  {"\x00"},
		"(method 3)":   {"\x03"},
		"(method 5)":   {"\x05salt"},
		"iterations":   {sasl, salt + "1"},
		"not proved":   {sasl, salt + "4096", "\x00"},
		"somebody els": {sasl, salt + "4096", "\x0cv=AAAA"},
	} {
		near, far := net.Pipe()
		heard := make(chan string, 1)
		go func() {
			server := &Conn{conn: far, in: bufio.NewReader(io.MultiReader(strings.NewReader("S"), far))} // the first message has no kind
			var all, nonce string
			for _, answer := range script {
				_, body, _ := server.receive()
				if all += string(body); nonce == "" {
					_, nonce, _ = strings.Cut(string(body), "n=,r=")
				}
				_ = server.send("R", string(binary.BigEndian.AppendUint32(nil, uint32(answer[0])))+strings.Replace(answer[1:], "NONCE", "r="+nonce, 1))
			}
			rest, _ := io.ReadAll(server.in)
			heard <- all + string(rest)
		}()
		_, err := Open(t.Context(), near, Config{User: "u", Password: "sesame"})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(<-heard, "sesame") {
			t.Errorf("%q: %v", script, err)
		}
	}
}
