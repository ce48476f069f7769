#!/bin/bash
# head.sh FOLDER VERB: works head.py for the script driver.
cd "$1" || exit 1
tell() { { exec 3<>/dev/tcp/127.0.0.1/7000; } 2>/dev/null && echo "$1" >&3 && read -r state <&3; }
runs() { [ -e pid ] && grep -qaF "$PWD/../disk" "/proc/$(<pid)/cmdline" 2>/dev/null; } # its number may be another's by now
case $2 in
start)
	runs || {
		setsid python3 -IS "${0%.sh}.py" "$PWD/../disk" </dev/null >>log 2>&1 &
		echo $! >pid
	}
	for _ in {1..300}; do tell state && exit 0 || sleep 0.1; done
	exit 1
	;;
stop)
	while runs; do kill -KILL "$(<pid)" && sleep 0.01; done
	exit 0
	;;
promote) tell open ;;
demote) ! runs || tell close ;;
monitor)
	runs || exit 7
	tell state || exit 1
	[ "$state" = closed ] || exit 8
	;;
*) exit 3 ;;
esac
