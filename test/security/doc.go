// Package security tests real witnesses for authentication, authorization, tenant isolation, the
// audit log and changes of witness membership. It needs the build tag integration.
package security
