// Package api asks real witnesses over their HTTP API the way other people's
// programs do (build tag integration).
package api
