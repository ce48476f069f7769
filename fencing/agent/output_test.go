package agent

import (
	"strings"
	"testing"
)

// FuzzMask checks that a secret is masked regardless of the text that an agent prints around it.
func FuzzMask(f *testing.F) {
	f.Add("login with ", "s3cret", " failed\n")
	f.Add("http://x/?p=", "a b&c/=", "")
	f.Add("\n\n", "x", "\r\n")
	f.Fuzz(func(t *testing.T, before, secret, after string) {
		if len(secret) < 4 || strings.ContainsAny(secret, "*\r\n\x00") || strings.Trim(secret, " \t") != secret {
			t.Skip("the settings do not allow this secret, or it cannot be distinguished from its mask")
		}
		m := newSecretMasker(map[string]string{"password": secret, "ip": "10.0.0.1"})
		if got := m.maskSecrets(summarizeOutput(before + secret + after)); strings.Contains(got, secret) {
			t.Errorf("%q is in %q", secret, got)
		}
	})
}

func TestTail(t *testing.T) {
	t.Parallel()
	var out tailBuffer
	for range 100_000 {
		if n, err := out.Write([]byte("0123456789")); n != 10 || err != nil {
			t.Fatal(n, err)
		}
	}
	_, _ = out.Write([]byte("the end"))
	if got := out.String(); len(got) != maxOutput || !strings.HasSuffix(got, "the end") || cap(out.data) > 4*maxOutput {
		t.Errorf("%d bytes in %d", len(got), cap(out.data))
	}
	if got := summarizeOutput("a\nb\n\nc\r\nd\n"); got != "b / c / d" {
		t.Error(got)
	}
}
