//go:build vmclients

package ec2

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/textutil"
)

// permanentError is a [fencing.ErrPermanent] whose text can be shown to an operator unchanged.
type permanentError string

func (e permanentError) Error() string { return string(e) }
func (e permanentError) Unwrap() error { return fencing.ErrPermanent }

func newPermanentError(format string, args ...any) error {
	return permanentError(fmt.Sprintf(format, args...))
}

func isPermanent(err error) bool { return errors.Is(err, fencing.ErrPermanent) }

// errorCode returns the code of an error response, or "" if err is not an error response of EC2.
func errorCode(err error) string {
	if response, ok := errors.AsType[smithy.APIError](err); ok {
		return response.ErrorCode()
	}
	return ""
}

// explainError converts an error of the SDK, which may be nil, to an error for the operator.
func (d *Device) explainError(action string, err error) error {
	if err == nil {
		return nil
	}
	if permanent, ok := errors.AsType[permanentError](err); ok {
		return permanent
	}
	if metadata, ok := errors.AsType[metadataError](err); ok {
		return metadata
	}
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return newPermanentError("the certificate of the EC2 endpoint is not trusted. If a private CA has issued it, "+
			"set `ca_file`. If it appears expired or not yet valid, check the clock of the witness.\n%v", untrusted)
	}
	if unsent, isUnsent := errors.AsType[*smithyhttp.RequestSendError](err); isUnsent && isPermanent(unsent.Err) {
		return unsent.Err // A mismatch of the pinned certificate needs no further explanation.
	}
	response, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return fmt.Errorf("no valid response from the EC2 API in the region %s.\n"+
			"%w", d.config.Region, unwrapSDKError(err))
	}
	code, message := response.ErrorCode(), textutil.TruncateDetail(response.ErrorMessage())
	switch code {
	case "AuthFailure", "SignatureDoesNotMatch", "InvalidClientTokenId", "RequestExpired", "OptInRequired":
		// The message is omitted, because it can quote the request with its session token.
		return newPermanentError("EC2 rejected the credentials (%s). Check the access key or the instance role. Also "+
			"check that the clock of the witness is correct and that the region %s is enabled for the account",
			code, d.config.Region)
	case "UnauthorizedOperation":
		return newPermanentError("the IAM permission ec2:%s is missing. Add it to the policy of the IAM user or role, "+
			"and check that the resources and conditions of that policy cover %s",
			action, cmp.Or(d.config.InstanceID, "the instances"))
	case "InvalidInstanceID.NotFound", "InvalidInstanceID.Malformed":
		return d.newNotFoundError()
	case "OperationNotPermitted", "UnsupportedOperation":
		if strings.Contains(message, "disableApiStop") {
			return d.newStopProtectionError()
		}
		return newPermanentError("EC2 does not allow %s for %s.\n%s: %s", action, d.config.InstanceID, code, message)
	}
	return fmt.Errorf("the EC2 request %s failed.\n%w", action, &smithy.GenericAPIError{Code: code, Message: message})
}

// unwrapSDKError returns the cause of a failed request without the text of the SDK, which includes a
// status code and a request ID even if there was no response.
func unwrapSDKError(err error) error {
	if unsent, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		return unsent.Err
	}
	if canceled, ok := errors.AsType[*smithy.CanceledError](err); ok {
		return canceled.Err
	}
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return response.Err
	}
	return errors.Unwrap(err)
}

func (d *Device) newNotFoundError() error {
	return newPermanentError("the instance %s was not found in the region %s, so its power state is unknown. "+
		"Check `instance_id` and `region`, and that the credentials belong to the AWS account of the instance",
		d.config.InstanceID, d.config.Region)
}

func (d *Device) newStopProtectionError() error {
	return newPermanentError("%[1]s cannot be fenced, because stop protection is on. "+
		"Run `aws ec2 modify-instance-attribute --instance-id %[1]s --no-disable-api-stop`", d.config.InstanceID)
}
