#!/bin/sh
# Simulates a service for the script driver. The service counts as writing while one of its
# processes holds a lock on the member's file.
# Usage: locker.sh DIRECTORY ACTION
lock_file=$1/$QUORATE_MEMBER.writes
acquire_lock() { exec 9>>"$lock_file" && flock 9; }
case $2 in
start) ;;
monitor) flock --shared --nonblock "$lock_file" true || exit 8 ;;
promote)
	acquire_lock
	[ ! -e "$1/slow" ] || sleep infinity
	setsid sleep infinity &
	echo $! >"$lock_file.pid"
	;;
demote | stop)
	[ ! -e "$lock_file.pid" ] || { kill -9 "$(cat "$lock_file.pid")"; rm -f "$lock_file.pid"; }
	flock --shared "$lock_file" true
	;;
command)
	# This action is for `witness-agent exec`. It ignores SIGTERM, and its writer detaches from both
	# the session and the parent process.
	trap '' TERM
	(acquire_lock && setsid sleep infinity &)
	exec sleep infinity
	;;
*) exit 3 ;;
esac
