#!/bin/sh
# This is the resource agent ocf:lab:writer. The resource keeps writing for five seconds after it is
# told to stop. If /run/stuck exists, it never stops.
case $1 in
meta-data) echo '<?xml version="1.0"?><resource-agent name="writer"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
start)
	[ ! -e /run/broken ] || exit 1
	setsid sh -c 'while hostname >>"$0"; do sleep 0.1; done' "$OCF_RESKEY_file" >/dev/null 2>&1 &
	echo $! >/run/writer
	;;
stop)
	[ -e /run/writer ] || exit 0
	[ ! -e /run/stuck ] || exit 1
	sleep 5
	kill -9 "-$(cat /run/writer)"
	rm /run/writer
	;;
monitor) [ -e /run/writer ] || exit 7 ;;
*) exit 3 ;;
esac
