#!/bin/sh
# A service that "writes" for as long as a process of it has its member's file locked. The first argument is its folder.
own=$1/$QUORATE_MEMBER.writes
open() { exec 9>>"$own" && flock 9; }
case $2 in
start) ;;
monitor) flock --shared --nonblock "$own" true || exit 8 ;;
promote)
	open
	[ ! -e "$1/slow" ] || sleep infinity
	setsid sleep infinity &
	echo $! >"$own.pid"
	;;
demote | stop)
	[ ! -e "$own.pid" ] || { kill -9 "$(cat "$own.pid")"; rm -f "$own.pid"; }
	flock --shared "$own" true
	;;
command) # for exec: it takes no notice of SIGTERM, and its writer leaves its session and its parent
	trap '' TERM
	(open && setsid sleep infinity &)
	exec sleep infinity
	;;
*) exit 3 ;;
esac
