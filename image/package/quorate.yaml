# This is the nfpm configuration of the package for witnesses. image/release.sh fills in the variables.
name: quorate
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
  quorum witness and fencing service for high availability
  Three witnesses at three sites agree on the primary of a database or storage
  cluster. They fence a failed primary, point DNS at the new primary, and
  record every step in an audit log.
  This package contains the witness server, witnessd, its command-line
  client, witnessctl, the fence drivers for virtual machines, and the BGP
  speaker.
mtime: ${MTIME}
depends: [passwd]
suggests: [fence-agents]
umask: 0o022
overrides:
  rpm: {depends: [shadow-utils]}
rpm: {buildhost: quorate, group: System Environment/Daemons}
deb: {compression: xz}
scripts: {postinstall: image/package/postinst, preremove: image/package/prerm, postremove: image/package/postrm}
contents:
  - {src: "${STAGE}/bin/witnessd", dst: /usr/bin/witnessd, file_info: {mode: 0755}}
  - {src: "${STAGE}/bin/witnessctl", dst: /usr/bin/witnessctl, file_info: {mode: 0755}}
  - {src: "${STAGE}/bin/witness-vmfence", dst: /usr/bin/witness-vmfence, file_info: {mode: 0755}}
  - {src: "${STAGE}/bin/witness-bgp", dst: /usr/bin/witness-bgp, file_info: {mode: 0755}}
  - {src: image/package/witnessd.service, dst: /lib/systemd/system/witnessd.service, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/witnessd.service, dst: /usr/lib/systemd/system/witnessd.service, file_info: {mode: 0644}, packager: rpm}
  - {src: image/package/witnessd.default, dst: /etc/default/witnessd, type: config|noreplace, file_info: {mode: 0644}}
  - {src: image/package/witnessd.yaml, dst: /usr/share/doc/quorate/examples/witnessd.yaml, file_info: {mode: 0644}}
  - {src: "${STAGE}/man/witnessd*", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${STAGE}/man/witness-vmfence*", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${STAGE}/man/witness-bgp*", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${STAGE}/man/witnessctl*", dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/witnessctl.bash", dst: /usr/share/bash-completion/completions/witnessctl, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/witnessctl.zsh", dst: /usr/share/zsh/vendor-completions/_witnessctl, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/witnessctl.fish", dst: /usr/share/fish/vendor_completions.d/witnessctl.fish, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/witnessd.cdx.json", dst: /usr/share/doc/quorate/sbom/witnessd.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/witnessctl.cdx.json", dst: /usr/share/doc/quorate/sbom/witnessctl.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/witness-vmfence.cdx.json", dst: /usr/share/doc/quorate/sbom/witness-vmfence.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/sbom/witness-bgp.cdx.json", dst: /usr/share/doc/quorate/sbom/witness-bgp.cdx.json, file_info: {mode: 0644}}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/quorate/changelog.gz, file_info: {mode: 0644}}
  - {src: "${STAGE}/quorate.changelog.gz", dst: /usr/share/doc/quorate/changelog.Debian.gz, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/lintian, dst: /usr/share/lintian/overrides/quorate, file_info: {mode: 0644}, packager: deb}
  - {src: image/package/copyright, dst: /usr/share/doc/quorate/copyright, file_info: {mode: 0644}}
