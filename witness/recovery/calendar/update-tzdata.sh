#!/usr/bin/env bash
# Rebuilds tzdata.zip from the file tzdata.zi of an IANA release. It requires zic and python3.
# Usage: update-tzdata.sh [/usr/share/zoneinfo/tzdata.zi]
set -euo pipefail
source=${1:-/usr/share/zoneinfo/tzdata.zi}
version=$(sed -n '1s/^# version //p' "$source")
[[ $version =~ ^[0-9]{4}[a-z]+$ ]] || { echo "$source does not start with the version of an IANA release" >&2; exit 1; }
compiled=$(mktemp -d)
trap 'rm -rf "$compiled"' EXIT
PATH=$PATH:/usr/sbin zic -b fat -d "$compiled" "$source"
echo "# version $version" >"$compiled/tzdata.zi"
python3 - "$compiled" "$(dirname "$0")/tzdata.zip" <<'END'
import pathlib, sys, zipfile
root = pathlib.Path(sys.argv[1])
with zipfile.ZipFile(sys.argv[2], "w") as archive:
    for file in sorted(root.rglob("*")):
        if file.is_file():
            archive.writestr(zipfile.ZipInfo(str(file.relative_to(root))), file.read_bytes(), zipfile.ZIP_DEFLATED)
END
echo "tzdata.zip now contains release $version"
