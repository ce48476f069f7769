package redfish

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/stmcginnis/gofish/schemas"
)

// gofish v0.29.0 rejects a whole document if one property has another type than in the Redfish
// schema. The driver needs only a few properties, so this file keeps the others from gofish.

// loginTransport is the transport for the two requests with which gofish logs in. It reduces the
// service root to the link at which sessions are created.
type loginTransport struct{ http.RoundTripper }

func (t loginTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err != nil || req.Method != http.MethodGet || resp.StatusCode != http.StatusOK {
		return resp, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	var root struct {
		Links struct {
			Sessions json.RawMessage `json:",omitempty"`
		}
	}
	if json.Unmarshal(body, &root) == nil { // Otherwise gofish reports the malformed document.
		body, _ = json.Marshal(root)
	}
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return resp, nil
}

// reparseError completes an error whose body gofish could not parse, and has therefore stored as the
// message. That text can include advice, which must not be mistaken for the reason of the error.
func reparseError(refused *schemas.Error) {
	var body struct {
		Error *struct {
			Code, Message string
			Details       []struct {
				MessageID, Message string
				MessageArgs        []string
			} `json:"@Message.ExtendedInfo"`
		}
	}
	if json.Unmarshal([]byte(refused.Message), &body) != nil || body.Error == nil {
		return
	}
	refused.Code, refused.Message = body.Error.Code, body.Error.Message
	for _, d := range body.Error.Details {
		refused.ExtendedInfos = append(refused.ExtendedInfos,
			schemas.ErrExtendedInfo{MessageID: d.MessageID, Message: d.Message, MessageArgs: d.MessageArgs})
	}
}
