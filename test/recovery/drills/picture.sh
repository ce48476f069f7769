#!/bin/sh
# Creates docs/images/report.png from the report that TestDrills has saved. Run `make integration RUN=recovery` first.
# It requires Debian's chromium and poppler-utils, and leaves a PDF in the directory of the report.
set -eu
cd "$(dirname "$0")/../../.."
report=$(find "$PWD/out/lab" -path '*TestDrills*' -name move.html)
chromium --headless --no-sandbox --no-pdf-header-footer --print-to-pdf="${report%.html}.pdf" "file://$report"
pdftoppm -png -r 96 -f 1 -singlefile "${report%.html}.pdf" docs/images/report
