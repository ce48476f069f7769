#!/bin/bash
# Controls the simulated storage server head.py for the script driver.
# Usage: head.sh DIRECTORY ACTION
cd "$1" || exit 1
send_command() { { exec 3<>/dev/tcp/127.0.0.1/7000; } 2>/dev/null && echo "$1" >&3 && read -r state <&3; }
# is_running also checks the command line, because another process may have reused the process ID.
is_running() { [ -e pid ] && grep -qaF "$PWD/../disk" "/proc/$(<pid)/cmdline" 2>/dev/null; }
case $2 in
start)
	is_running || {
		setsid python3 -IS "${0%.sh}.py" "$PWD/../disk" </dev/null >>log 2>&1 &
		echo $! >pid
	}
	for _ in {1..300}; do send_command state && exit 0 || sleep 0.1; done
	exit 1
	;;
stop)
	while is_running; do kill -KILL "$(<pid)" && sleep 0.01; done
	exit 0
	;;
promote) send_command open ;;
demote) ! is_running || send_command close ;;
monitor)
	is_running || exit 7
	send_command state || exit 1
	[ "$state" = closed ] || exit 8
	;;
*) exit 3 ;;
esac
