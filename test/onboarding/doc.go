// Package onboarding tests the first steps of a new user: installing the witnesses, protecting a
// cluster, and migrating from other software. The tests run the commands that the documentation
// shows.
package onboarding
