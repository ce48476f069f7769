// Package api tests the HTTP API of real witnesses in the way that third-party programs use it. Its
// tests need the build tag integration.
package api
