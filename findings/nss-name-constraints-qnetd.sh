#!/usr/bin/env bash
# NSS rejects the certificate of a corosync quorum device if its CA has DNS name constraints.
#
# corosync-qdevice uses NSS and expects the server name "Qnetd Server". corosync-qnetd-certutil puts that name
# in the common name and adds no subjectAltName. NSS 3.87.1 (Debian 12) then compares the common name with the
# DNS constraints of the CA, although it is not a host name. OpenSSL 3.0 accepts the same chain.
#
#   CA                         certutil -V -u V                                  openssl verify
#   without constraints        certificate is valid                              OK
#   permits DNS:example.com    The Certifying Authority for this certificate     OK
#                              is not permitted to issue a certificate with
#                              this name.
#
# A company CA that is limited to its own domain therefore cannot issue the usual certificate for corosync-qnetd,
# and a check with openssl does not show the problem.
#
# Run this script on Debian 12. It unpacks the packages in a temporary directory and installs nothing.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"

version=2:3.87.1-1+deb12u2
apt-get download -qq -o APT::Sandbox::User=root "libnss3=$version" "libnss3-tools=$version" libnspr4=2:4.35-1
for deb in ./*.deb; do dpkg -x "$deb" root; done
export LD_LIBRARY_PATH=$t/root/usr/lib/x86_64-linux-gnu PATH=$t/root/usr/bin:$PATH

# Creates a CA with the given openssl options and a server certificate, and prints what NSS and OpenSSL report.
verify() {
	local dir
	dir=$(mktemp -d -p "$t")
	openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Example CA' -keyout "$dir/ca.key" -out "$dir/ca.crt" \
		-addext keyUsage=critical,keyCertSign "$@" 2>/dev/null
	openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Qnetd Server' -keyout "$dir/server.key" -out "$dir/server.crt" \
		-CA "$dir/ca.crt" -CAkey "$dir/ca.key" -addext basicConstraints=CA:false \
		-addext extendedKeyUsage=serverAuth 2>/dev/null
	certutil -N -d "$dir" --empty-password
	certutil -A -d "$dir" -n ca -t CT,c,c -i "$dir/ca.crt"
	certutil -A -d "$dir" -n server -t ,, -i "$dir/server.crt"
	certutil -V -d "$dir" -n server -u V 2>&1 || true
	(cd "$dir" && openssl verify -purpose sslserver -CAfile ca.crt server.crt 2>&1) || true
}

plain=$(verify)
constrained=$(verify -addext 'nameConstraints=critical,permitted;DNS:example.com')
printf 'CA without constraints:\n%s\n\nCA that permits example.com:\n%s\n' "$plain" "$constrained"

[[ $plain == *'certificate is valid'*'server.crt: OK' &&
	$constrained == *'not permitted to issue a certificate with this name'*'server.crt: OK' ]] ||
	{ echo "The behaviour has changed." >&2 && exit 1; }
