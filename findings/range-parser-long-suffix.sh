#!/usr/bin/env bash
# range-parser 1.3.0 (the parser of Express): a suffix range that is longer than the file is unsatisfiable.
#
# Guess:     `Range: bytes=-500` means the whole of a file with 100 bytes. RFC 9110, 14.1.2 says so, and readers
#            of Parquet and ZIP ask like this for the end of a file whose size they don't know.
# Behaviour: it returns -1, for which servers answer 416. A suffix that fits is read as expected.
# Seen:      fits=0-99 longer=-1
# For us:    src/gateway/http/ranges.ts stays our own.
#
# Needs Node.js and npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . range-parser@1.3.0
seen=$(node -p "
const parse = require('range-parser')
const show = (found) => (typeof found === 'number' ? found : found[0].start + '-' + found[0].end)
'fits=' + show(parse(100, 'bytes=-100')) + ' longer=' + show(parse(100, 'bytes=-500'))")
echo "$seen"
[ "$seen" = 'fits=0-99 longer=-1' ]
