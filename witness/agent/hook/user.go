package hook

import "os/user"

// AsUser returns a command line that runs argv as another user, with a minimal environment. Only
// root can run the result.
//
// The user is switched with setpriv. runuser would start a new session, where the kill at a timeout
// could not reach the program.
func AsUser(u *user.User, argv []string) []string {
	setpriv := []string{"setpriv", "--reuid=" + u.Uid, "--regid=" + u.Gid, "--init-groups", "--reset-env"}
	return append(setpriv, argv...)
}
