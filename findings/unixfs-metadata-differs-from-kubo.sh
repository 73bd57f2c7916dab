#!/usr/bin/env bash
# ipfs-unixfs 13.1.1 and Kubo 0.40.1: the same file with the same mode or time gets different CIDs.
#
# Guess:     both encode the optional metadata of a UnixFS node in the same way.
# Behaviour: they disagree on the two most common values. ipfs-unixfs omits mode 0644, which Kubo
#            writes, and writes a fraction of 0 nanoseconds, which Kubo omits.
# Seen:      none=same mode-0640=same mode-0644=different nanoseconds-5=same nanoseconds-0=different
# For us:    src/content/unixfs.ts writes neither modes nor times, so `--ipfs` gives Kubo's CID.
#
# Needs Node.js, npm and micromamba. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . ipfs-unixfs@13.1.1 @ipld/dag-pb@4.2.0
micromamba create -y -q -p "$work/kubo" -c conda-forge kubo=0.40.1 >/dev/null
export PATH=$work/kubo/bin:$PATH IPFS_PATH=$work/repo IPFS_TELEMETRY=off
ipfs init --empty-repo --profile test >/dev/null
echo hello >file
cat >probe.mjs <<'JS'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { encode } from '@ipld/dag-pb'
import { UnixFS } from 'ipfs-unixfs'
const ipfs = (...args) => execFileSync('ipfs', ['--offline', ...args])
const secs = 1_700_000_000n
const cases = [
  ['none', {}, []],
  ['mode-0640', { mode: 0o640 }, ['--mode=0640']],
  ['mode-0644', { mode: 0o644 }, ['--mode=0644']],
  ['nanoseconds-5', { mtime: { secs, nsecs: 5 } }, [`--mtime=${secs}`, '--mtime-nsecs=5']],
  ['nanoseconds-0', { mtime: { secs, nsecs: 0 } }, [`--mtime=${secs}`, '--mtime-nsecs=0']],
]
const results = cases.map(([name, metadata, flags]) => {
  const node = new UnixFS({ type: 'file', data: readFileSync('file'), ...metadata })
  const block = ipfs('block', 'get', `${ipfs('add', '-Q', ...flags, 'file')}`.trim())
  return `${name}=${block.equals(encode({ Data: node.marshal(), Links: [] })) ? 'same' : 'different'}`
})
console.log(results.join(' '))
JS
seen=$(node probe.mjs)
echo "$seen"
[ "$seen" = 'none=same mode-0640=same mode-0644=different nanoseconds-5=same nanoseconds-0=different' ]
