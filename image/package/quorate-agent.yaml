# This is the nfpm configuration of the package for cluster nodes. image/release.sh fills in the variables.
name: quorate-agent
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
release: "1"
section: admin
priority: optional
maintainer: The authors of Quorate <maintainers@quorate.example>
vendor: Quorate
license: Apache-2.0
description: |-
  lease agent, fence agent and corosync-qdevice proxy for Quorate
  Install this package on the nodes of a cluster that Quorate protects.
  fence_witness is a Pacemaker fence agent that powers off nodes through the
  witnesses. witness-agent runs services and commands under a lease, and keeps
  corosync-qdevice connected when a witness fails.
mtime: ${MTIME}
umask: 0o022
rpm: {buildhost: quorate, group: System Environment/Daemons}
deb: {compression: xz}
scripts: {postinstall: image/package/agent-postinst, preremove: image/package/agent-prerm}
contents:
  - {src: "${STAGE}/bin/witness-agent", dst: /usr/sbin/witness-agent, file_info: {mode: 0755}}
  - {src: "${STAGE}/bin/fence_witness", dst: /usr/sbin/fence_witness, file_info: {mode: 0755}}
  - {src: image/package/qdevice-proxy.service, dst: /lib/systemd/system/qdevice-proxy.service, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/qdevice-proxy.service, dst: /usr/lib/systemd/system/qdevice-proxy.service, file_info: {mode: 0644}, packager: rpm}
  - {src: image/package/haproxy-agent-check.service, dst: /lib/systemd/system/haproxy-agent-check.service, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/haproxy-agent-check.service, dst: /usr/lib/systemd/system/haproxy-agent-check.service, file_info: {mode: 0644}, packager: rpm}
  - {src: image/package/ocf-lease, dst: /usr/lib/ocf/resource.d/quorate/lease, file_info: {mode: 0755}}
  - {src: image/package/storage/head, dst: /usr/share/quorate-agent/storage/head, file_info: {mode: 0755}}
  - {src: "image/package/storage/*.*", dst: /usr/share/quorate-agent/storage/, file_info: {mode: 0644}}
  - {src: "image/package/storage/parts/*", dst: /usr/share/quorate-agent/storage/parts/, file_info: {mode: 0644}}
  - {src: image/package/witness-agent.service, dst: /lib/systemd/system/witness-agent.service, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/witness-agent.service, dst: /usr/lib/systemd/system/witness-agent.service, file_info: {mode: 0644}, packager: rpm}
  - {src: "${STAGE}/man/witness-agent*", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${STAGE}/man/fence_witness*", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/witness-agent.cdx.json", dst: /usr/share/doc/quorate-agent/sbom/witness-agent.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/fence_witness.cdx.json", dst: /usr/share/doc/quorate-agent/sbom/fence_witness.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/quorate-agent/changelog.gz, file_info: {mode: 0644}}
  - {src: "${STAGE}/quorate-agent.changelog.gz", dst: /usr/share/doc/quorate-agent/changelog.Debian.gz, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/lintian, dst: /usr/share/lintian/overrides/quorate-agent, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/copyright, dst: /usr/share/doc/quorate-agent/copyright, file_info: {mode: 0644}}
