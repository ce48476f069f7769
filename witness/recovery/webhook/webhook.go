// Package webhook does the steps hook and notify by a POST in the structured mode of CloudEvents 1.0. docs/draining.md is the page.
package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/witness/recovery"
	"quorate/witness/recovery/drain"
)

// Driver calls one URL.
type Driver struct {
	url           *url.URL
	token, secret string
	client        *http.Client
}

var errPin = errors.New("its certificate is not the pinned one")

// Open reads the settings url, token, secret, ca_file, cert_sha256 and spki_sha256, and connects to nothing. Its error has all their faults.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{}
	var address string
	var trust fencing.Trust
	faults := &fencing.Faults{Driver: recovery.DriverWebhook}
	faults.Read(settings, fencing.Fields{
		"url": &address, "token": &d.token, "secret": &d.secret,
		"ca_file": &trust.CAFile, "cert_sha256": &trust.CertSHA256, "spki_sha256": &trust.SPKISHA256,
	})
	var err error
	switch d.url, err = url.Parse(address); {
	case err != nil || d.url.Scheme != "http" && d.url.Scheme != "https" || d.url.Hostname() == "":
		faults.Add("url: is needed, as https://HOST/PATH or http://HOST/PATH")
	case d.url.User != nil:
		faults.Add("url: has a user, whose password would not be sealed; use token or secret")
	}
	if strings.ContainsFunc(d.token, func(r rune) bool { return r < ' ' || r > '~' }) {
		faults.Add("token: has a line break or another character that no header can carry")
	}
	d.client = &http.Client{
		Transport:     &http.Transport{DialContext: dial, TLSClientConfig: trust.TLS(faults, errPin), TLSHandshakeTimeout: 10 * time.Second, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // it would carry the token elsewhere
	}
	return d, faults.Err()
}

// Do implements [recovery.Driver]. It tries again after 5xx, 429, 408 and where no answer comes. The outcome has neither the
// path of the URL nor the body of the answer: either may be a secret.
func (d *Driver) Do(ctx context.Context, w recovery.Work) recovery.Outcome {
	if w.Step.Kind != recovery.StepHook && w.Step.Kind != recovery.StepNotify {
		return recovery.Outcome{Text: "a webhook does no step of the kind " + w.Step.Kind}
	}
	body, _ := json.Marshal(map[string]any{ // of texts and numbers
		"specversion": "1.0", "id": w.Key, "source": "/quorate/plans/" + url.PathEscape(w.Plan), "type": "quorate.step." + w.Step.Kind,
		"subject": w.Step.ID, "time": time.Now().UTC().Format(time.RFC3339), "datacontenttype": "application/json", "data": w,
	})
	what := ""
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		answer, err := d.post(ctx, w.Key, body)
		wait := pause
		switch {
		case errors.Is(err, errPin) || errors.As(err, new(*tls.CertificateVerificationError)):
			return recovery.Outcome{Text: fmt.Sprintf("%s is not trusted: %v; correct ca_file, cert_sha256 or spki_sha256", d.url.Host, errors.Unwrap(err))}
		case err != nil && ctx.Err() != nil && what != "": // what came before says more
		case err != nil:
			what = fmt.Sprintf("%s did not answer: %v", d.url.Host, errors.Unwrap(err))
		default:
			status := answer.StatusCode
			what = fmt.Sprintf("%s answered %d %s", d.url.Host, status, http.StatusText(status))
			switch {
			case status/100 == 2:
				return recovery.Outcome{OK: true, Text: what}
			case status/100 == 3:
				return recovery.Outcome{Text: what + "; redirects are not followed: declare the URL that it leads to"}
			case status < 500 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout:
				return recovery.Outcome{Text: what + "; its log may say why"}
			}
			if seconds, err := strconv.ParseUint(answer.Header.Get("Retry-After"), 10, 16); err == nil {
				wait = max(wait, time.Duration(seconds)*time.Second)
			}
		}
		if !drain.Sleep(ctx, wait) {
			return recovery.Outcome{Text: what + "; the time is up: look there whether it acted on the key " + w.Key}
		}
	}
}

// post returns an answer whose body is closed, or a *url.Error. The signature is that of standardwebhooks.com, version 1.
func (d *Driver) post(ctx context.Context, key string, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, d.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/cloudevents+json")
	request.Header.Set("Idempotency-Key", key)
	if d.token != "" {
		request.Header.Set("Authorization", "Bearer "+d.token)
	}
	if d.secret != "" {
		now := strconv.FormatInt(time.Now().Unix(), 10)
		mac := hmac.New(sha256.New, []byte(d.secret))
		fmt.Fprintf(mac, "%s.%s.%s", key, now, body)
		request.Header.Set("Webhook-Id", key)
		request.Header.Set("Webhook-Timestamp", now)
		request.Header.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	answer, err := d.client.Do(request)
	if err == nil {
		_ = answer.Body.Close()
	}
	return answer, err
}
