// Package security runs real witnesses and asks whether what they prove, and whom
// they believe, holds (build tag integration).
package security
