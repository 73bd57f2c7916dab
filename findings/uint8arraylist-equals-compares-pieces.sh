#!/usr/bin/env bash
# uint8arraylist 3.0.2 (the buffers of libp2p's streams): equals() compares the pieces, not the bytes.
#
# Guess:     two lists with the same bytes are equal, because the other methods hide the pieces.
# Behaviour: they are equal only if they were appended in the same pieces. For a message from a
#            stream, that depends on how the network has split it.
# Seen:      bytes=1,2,3/1,2,3 equals=false
# For us:    src/ never compares lists. Compare the results of subarray() instead.
#
# Needs Node.js and npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . uint8arraylist@3.0.2
cat >probe.mjs <<'JS'
import { Uint8ArrayList } from 'uint8arraylist'
const whole = new Uint8ArrayList(Uint8Array.of(1, 2, 3))
const split = new Uint8ArrayList(Uint8Array.of(1), Uint8Array.of(2, 3))
console.log(`bytes=${[...whole.subarray()]}/${[...split.subarray()]} equals=${whole.equals(split)}`)
JS
seen=$(node probe.mjs)
echo "$seen"
[ "$seen" = 'bytes=1,2,3/1,2,3 equals=false' ]
