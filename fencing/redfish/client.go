package redfish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/common"

	"github.com/quorate/quorate/fencing"
)

// reply is what the BMC answered, whatever the status.
type reply struct {
	status int
	body   []byte
	etag   string
	date   string // of the answer, RFC 3339
	fault  string // the BMC's own words, if it refused
	words  string // everything that it said then
	login  bool   // it refused who asks, not what is asked
}

// connect logs in, unless that is done already.
func (d *Device) connect() error {
	if d.client != nil {
		return nil
	}
	return d.connectBy(d.config.Auth)
}

func (d *Device) connectBy(auth Auth) error {
	client, err := d.login(auth)
	if err != nil && auth == AuthSession && sessionless(err) {
		client, err = d.login(AuthBasic)
	}
	if err != nil {
		return fmt.Errorf("cannot log in to the Redfish service at %s: %w", d.origin, d.permanently(err))
	}
	d.client = client
	return nil
}

var errNoToken = errors.New("the BMC created a session but returned no token")

func (d *Device) login(auth Auth) (*gofish.APIClient, error) {
	client, err := gofish.ConnectContext(context.Background(), gofish.ClientConfig{ // the real context is in d.wire
		Endpoint:   d.origin.Scheme + "://" + d.origin.Host,
		Username:   d.config.Username,
		Password:   d.config.Password,
		BasicAuth:  auth == AuthBasic,
		HTTPClient: d.wire.client(),
	})
	if err != nil {
		return nil, err
	}
	if auth == AuthSession {
		d.session = ""
		session, err := client.GetSession()
		if err != nil || session.Token == "" {
			return nil, errNoToken
		}
		d.session = session.ID
	}
	return client, nil
}

// sessionless reports whether err leaves Basic as a way in: the BMC answered, and did not reject the credentials.
func sessionless(err error) bool {
	status := statusOf(err)
	var transport *url.Error
	return status != http.StatusUnauthorized && status != http.StatusForbidden && !errors.As(err, &transport)
}

// permanently marks an error that no retry cures.
func (d *Device) permanently(err error) error {
	switch status := statusOf(err); {
	case status == http.StatusUnauthorized:
		return fmt.Errorf("%w: the BMC rejects user %q (HTTP 401). Check the user name and password, and whether the account is locked", fencing.ErrPermanent, d.config.Username)
	case status == http.StatusForbidden:
		return fmt.Errorf("%w: the BMC denied access to user %q (HTTP 403). Give the user the privilege ConfigureComponents (role Operator)", fencing.ErrPermanent, d.config.Username)
	case distrusted(err):
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, err)
	default:
		return err
	}
}

func (d *Device) get(link string) (reply, error) {
	return d.exchange(func() (*http.Response, error) { return d.client.Get(link) })
}

// exchange sends a request. Where the BMC has forgotten our session (it restarted, or another login took the place), it
// refuses it without having carried anything out, and vendors differ in the code: then the session is forgotten here too,
// made anew, and the request repeated. Where a new one is refused as well, Basic has the last word.
func (d *Device) exchange(send func() (*http.Response, error)) (reply, error) {
	for {
		resp, err := send()
		r, err := d.reply(resp, err)
		if err != nil || !r.login || d.session == "" {
			d.worked = d.worked || err == nil && !r.login
			return r, err
		}
		auth := AuthBasic
		if d.worked {
			auth = AuthSession
		}
		if err := d.renew(auth, r.status != http.StatusUnauthorized); err != nil {
			return reply{}, err
		}
	}
}

// renew logs in anew. A session that the BMC may still know is ended first: it has few.
func (d *Device) renew(auth Auth, end bool) error {
	if end {
		if resp, err := d.client.Delete(d.session); err == nil {
			_ = resp.Body.Close()
		}
	}
	d.client, d.session, d.worked = nil, "", false
	return d.connectBy(auth)
}

// post sends an action. Without an etag no If-Match goes along: some BMCs answer 412 to it (iDRAC10), and gofish's own
// Post sends one whenever the resource had an ETag.
func (d *Device) post(link string, payload any, etag string) (reply, error) {
	headers := map[string]string{}
	if etag != "" {
		headers["If-Match"] = etag
	}
	return d.exchange(func() (*http.Response, error) { return d.client.PostWithHeaders(link, payload, headers) })
}

// reply turns gofish's two ways of reporting a status into one. Its error means that there was no whole answer.
func (d *Device) reply(resp *http.Response, err error) (reply, error) {
	var refused *common.Error
	if errors.As(err, &refused) && refused.HTTPReturnedStatusCode != 0 {
		r := reply{status: refused.HTTPReturnedStatusCode, fault: refused.Message}
		if len(refused.ExtendedInfos) > 0 {
			info := refused.ExtendedInfos[0]
			r.fault = cmp.Or(info.Message, strings.Join(info.MessageArgs, " "), info.MessageID, refused.Message)
		}
		words := []string{refused.Code, refused.Message}
		for _, info := range refused.ExtendedInfos {
			words = append(words, info.MessageID, info.Message, strings.Join(info.MessageArgs, " "))
		}
		r.words = strings.Join(words, " ")
		r.login = refusesLogin(r.status, r.words)
		return r, nil
	}
	if err != nil {
		return reply{}, d.permanently(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return reply{}, fmt.Errorf("the Redfish response is incomplete: %w", err)
	}
	r := reply{status: resp.StatusCode, body: data, etag: resp.Header.Get("ETag")}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		r.date = date.Format(time.RFC3339)
	}
	return r, nil
}

// errOdd marks answers of a BMC that lives but says nothing usable, as many do in mid-transition.
var errOdd = errors.New("unexpected BMC response")

// failure describes a refused request; nil if it was not refused.
func (d *Device) failure(what string, r reply) error {
	if r.status < 300 {
		return nil
	}
	err := fmt.Errorf("%w (HTTP %d) when %s: %s", errOdd, r.status, what, cmp.Or(r.fault, http.StatusText(r.status)))
	switch r.status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%s failed: %w", what, d.permanently(&common.Error{HTTPReturnedStatusCode: r.status}))
	case http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return fmt.Errorf("%w: %w (the BMC does not implement this request)", fencing.ErrPermanent, err)
	default:
		return err
	}
}

func statusOf(err error) int {
	var refused *common.Error
	if errors.As(err, &refused) {
		return refused.HTTPReturnedStatusCode
	}
	return 0
}

// Close logs out and drops the connection.
func (d *Device) Close(ctx context.Context) error {
	defer d.wire.base.CloseIdleConnections()
	client, session := d.client, d.session
	d.client, d.session, d.worked, d.seen = nil, "", false, seen{}
	if client == nil || session == "" {
		return nil
	}
	d.wire.call = ctx
	resp, err := client.Delete(session) // gofish's Logout hides its error
	if r, err := d.reply(resp, err); err != nil || r.status >= 300 {
		return fmt.Errorf("cannot log out of %s, so the session stays open until it times out: %w", d.origin, cmp.Or(err, d.failure("logging out", r)))
	}
	return nil
}
