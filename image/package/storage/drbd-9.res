resource r0 {
	device /dev/drbd0;
	disk /dev/vdb;
	meta-disk internal;
	options {
		auto-promote no;
	}
	disk {
		# Failover is unavailable during a resync. By default, a resync slows to 250 KiB/s while clients write.
		c-min-rate 20M;
		c-fill-target 1M;
	}
	net {
		protocol C;
		fencing resource-and-stonith;
		# Writes block until DRBD detects an unreachable peer. These settings shorten that from 10 s to about 4 s.
		# ping-timeout and timeout are in tenths of a second.
		ping-int 2;
		ping-timeout 20;
		connect-int 3;
		timeout 19;
	}
	handlers {
		fence-peer "/usr/sbin/witness-agent drbd fence-peer --lease store";
		unfence-peer "/usr/sbin/witness-agent drbd unfence-peer";
	}
	on a { node-id 0; address 10.0.9.1:7789; }
	on b { node-id 1; address 10.0.9.2:7789; }
	connection-mesh { hosts a b; }
}
