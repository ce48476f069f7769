//go:build vmclients

package vsphere

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
)

var (
	errEmptyResponse = errors.New("the server's response contains no result")

	errFreeLicense = errors.New("the ESXi host's license does not allow API commands, so the VM cannot be fenced. " +
		"Assign a license that includes the vSphere API")
	errMethodDisabled = errors.New("vCenter has disabled this power command for this VM. " +
		"A backup or replication job may have locked the VM. Wait for the job to end, or remove the lock")
)

// reportedFault is a fault that the server reports for a task or for a single property.
type reportedFault struct{ report types.LocalizedMethodFault }

// Fault has the same signature as in the errors that govmomi returns for a failed call.
func (f reportedFault) Fault() types.BaseMethodFault { return f.report.Fault }

func (f reportedFault) Error() string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", f.report.Fault), "*types.")
	return strings.TrimSuffix("vSphere reported the fault "+name+": "+f.report.LocalizedMessage, ": ")
}

// faultOf returns the vSphere fault in err, or nil if there is none.
func faultOf(err error) types.BaseMethodFault {
	var carrier interface{ Fault() types.BaseMethodFault }
	if errors.As(err, &carrier) {
		return carrier.Fault()
	}
	return nil
}

func isFault[F types.BaseMethodFault](err error) bool {
	_, ok := faultOf(err).(F)
	return ok
}

// requireResponse returns an error for a SOAP envelope that has neither a result nor a fault.
// govmomi returns two nil values for such a response.
func requireResponse[T any](response *T, err error) (*T, error) {
	if err == nil && response == nil {
		return nil, errEmptyResponse
	}
	return response, err
}

// explainError turns each error that a retry cannot fix into a [fencing.ErrPermanent] that names
// the fix. It adds the next step to a timeout, and returns other errors unchanged.
func explainError(err error) error {
	switch fault := faultOf(err).(type) {
	case types.BaseInvalidLogin: // This includes the fault PasswordExpired.
		return fmt.Errorf("%w: vSphere refused the login. Check `user` and `password`, and that the account is "+
			"not locked or expired", fencing.ErrPermanent)
	case *types.NoPermission:
		return fmt.Errorf("%w: vSphere refused the request. The account lacks the privilege %s. "+
			"Give the account a role with that privilege", fencing.ErrPermanent, describePrivilege(fault))
	case *types.RestrictedVersion:
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, errFreeLicense)
	case *types.MethodDisabled:
		return fmt.Errorf("%w: %w", fencing.ErrPermanent, errMethodDisabled)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: the vSphere server's certificate is not trusted. Set `ca_file` or `cert_sha256`.\n%v",
			fencing.ErrPermanent, err)
	}
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return fmt.Errorf("vSphere did not respond in time. If it is only slow, raise `call_timeout`.\n%w", err)
	}
	return err
}

// describePrivilege returns the missing privilege and the object on which it is missing.
func describePrivilege(fault *types.NoPermission) string {
	privilege, object := fault.PrivilegeId, valueOf(fault.Object)
	// Newer servers use a list instead of those two fields.
	if privilege == "" && len(fault.MissingPrivileges) > 0 {
		privilege = strings.Join(fault.MissingPrivileges[0].PrivilegeIds, ", ")
		object = fault.MissingPrivileges[0].Entity
	}
	if object.Value == "" {
		return privilege
	}
	return privilege + " on " + object.String()
}
