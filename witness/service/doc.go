// Package service describes business services: what they depend on, how quickly they must recover,
// and who is responsible for them. It contains the configuration of services and third parties, its
// validation, and the dependency graph. It has no replicated state apart from the configuration.
//
// Start reading at [Spec] and [Graph]. Package status derives the current status of each service.
// The user guide is docs/guides/services.md.
package service
