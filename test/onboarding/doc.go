// Package onboarding is the first day: from nothing to protected clusters, and from
// other software to the witnesses, by the commands that the pages of docs have.
package onboarding
