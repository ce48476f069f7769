// Package anycast tests anycast DNS, and the BGP speaker's handling of configuration changes and
// errors, with real FRR and BIRD routers. The tests have the build tag integration.
package anycast
