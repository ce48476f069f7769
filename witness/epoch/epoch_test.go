package epoch

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// signer signs tokens as a witness does.
type signer struct {
	private ed25519.PrivateKey
	key     Key
}

func newSigner(name string) signer {
	private := ed25519.NewKeyFromSeed([]byte(strings.Repeat(name, 16)))
	return signer{
		private,
		Key{
			Witness: name,
			ID:      "id-" + name,
			Public:  base64.StdEncoding.EncodeToString(private.Public().(ed25519.PublicKey)),
		},
	}
}

func (s signer) signToken(t testing.TB, tok Token) string {
	t.Helper()
	tok.Witness = s.key.Witness
	payload := must.Get(tok.Payload(s.key.ID))(t)
	return AppendSignature(payload, ed25519.Sign(s.private, payload))
}

func TestVerify(t *testing.T) {
	w1, w2 := newSigner("w1"), newSigner("w2")
	retired := w2.key
	retired.Until = 9
	good := w1.signToken(t, Token{Cluster: "pg", Epoch: 7, Primary: "pg1", ValidMillis: 15000, Nonce: "n"})
	want := Expected{Cluster: "pg", Primary: "pg1", Nonce: "n", MinEpoch: 7}
	if tok, err := Verify(good+"\n", []Key{w2.key, w1.key}, want); err != nil || tok.Epoch != 7 ||
		tok.Lifetime() != 15*time.Second {
		t.Fatal(tok, err)
	}
	parts := strings.Split(good, ".")
	none := encoding.EncodeToString([]byte(`{"alg":"none","kid":"id-w1","typ":"quorate-epoch"}`))
	for name, c := range map[string]struct {
		text string
		keys []Key
		want Expected
		err  error
	}{
		"unknown key":    {good, []Key{w2.key}, want, ErrForged},
		"no keys":        {good, nil, want, ErrForged},
		"retired key":    {w2.signToken(t, Token{Cluster: "pg"}), []Key{retired}, Expected{}, ErrForged},
		"another's name": {good, []Key{{Witness: "w9", ID: w1.key.ID, Public: w1.key.Public}}, want, ErrForged},
		"no algorithm":   {none + "." + parts[1] + ".", []Key{w1.key}, want, ErrForged},
		"changed": {
			parts[0] + "." + parts[1][:20] + "A" + parts[1][21:] + "." + parts[2],
			[]Key{w1.key},
			want,
			ErrForged,
		},
		"empty":      {"", []Key{w1.key}, want, ErrForged},
		"line feed":  {good[:len(good)-8] + "\n" + good[len(good)-8:], []Key{w1.key}, want, ErrForged},
		"return":     {good[:len(good)-8] + "\r" + good[len(good)-8:], []Key{w1.key}, want, ErrForged},
		"four parts": {good + ".x", []Key{w1.key}, want, ErrForged},
		"cluster":    {good, []Key{w1.key}, Expected{Cluster: "other"}, ErrMismatch},
		"holder":     {good, []Key{w1.key}, Expected{Primary: "pg2"}, ErrMismatch},
		"question":   {good, []Key{w1.key}, Expected{Nonce: "m"}, ErrMismatch},
		"epoch":      {good, []Key{w1.key}, Expected{MinEpoch: 8}, ErrStale},
	} {
		if tok, err := Verify(c.text, c.keys, c.want); !errors.Is(err, c.err) || tok != nil {
			t.Errorf("%s: %v, %v", name, tok, err)
		}
	}
}

func TestReceiptAges(t *testing.T) {
	w1 := newSigner("w1")
	keys := []Key{w1.key}
	r := must.Get(NewReceipt())(t)
	r.Token = w1.signToken(t, Token{Cluster: "pg", Epoch: 7, Primary: "pg1", ValidMillis: 15000, Nonce: r.Nonce})
	path := filepath.Join(t.TempDir(), "run", "pg.token")
	must.NoError(t, r.Save(path))
	r = must.Get(LoadReceipt(path))(t)
	for name, c := range map[string]struct {
		boot string
		age  time.Duration
		ok   bool
	}{
		"at once":                {r.BootID, 0, true},
		"in time":                {r.BootID, 14999 * time.Millisecond, true},
		"late":                   {r.BootID, 15 * time.Second, false},
		"before it was asked":    {r.BootID, -time.Millisecond, false},
		"after another start":    {"another", time.Second, false},
		"asked on no known boot": {"", time.Second, false},
	} {
		_, err := r.checkAt(keys, Expected{}, c.boot, r.RequestedAt+c.age)
		isOtherError := err != nil && !errors.Is(err, ErrStale)
		if (err == nil) != c.ok || isOtherError {
			t.Errorf("%s: %v", name, err)
		}
	}
	replayed := *r
	replayed.Nonce = "of a later question"
	if _, err := replayed.Check(keys, Expected{}); !errors.Is(err, ErrMismatch) {
		t.Errorf("an old answer to a new question: %v", err)
	}
	// On a very slow machine, the token may be stale by now.
	if _, err := r.Check(keys, Expected{}); err != nil && !errors.Is(err, ErrStale) {
		t.Error(err)
	}
}

func TestHighWaterFile(t *testing.T) {
	s := HighWaterFile(filepath.Join(t.TempDir(), "lib", "epochs.json"))
	var wg sync.WaitGroup
	for epoch := range uint64(20) {
		wg.Go(func() {
			if err := s.Advance("pg", epoch+1); err != nil && !errors.Is(err, ErrStale) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got, err := s.Epoch("pg"); err != nil || got != 20 {
		t.Errorf("the highest epoch is %d, %v", got, err)
	}
	if err := s.Advance("pg", 19); !errors.Is(err, ErrStale) {
		t.Errorf("a lower epoch: %v", err)
	}
	if err := errors.Join(s.Advance("pg", 20), s.Advance("other", 1)); err != nil {
		t.Error(err)
	}
}

func FuzzVerify(f *testing.F) {
	w1 := newSigner("w1")
	good := w1.signToken(f, Token{Cluster: "pg", Epoch: 7, Primary: "pg1", ValidMillis: 15000, Nonce: "n"})
	f.Add(good)
	f.Fuzz(func(t *testing.T, text string) {
		if tok, err := Verify(text, []Key{w1.key}, Expected{}); err == nil && strings.TrimSpace(text) != good {
			t.Errorf("a modified token was accepted: %q %+v", text, tok)
		}
	})
}
