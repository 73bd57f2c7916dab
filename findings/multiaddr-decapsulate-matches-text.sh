#!/usr/bin/env bash
# @multiformats/multiaddr 13.0.3: decapsulate() matches text, not components.
#
# Guess:     an address that doesn't contain the given components is left alone or refused.
# Behaviour: any component whose text begins with the argument matches. /tcp/400 removes /tcp/4001,
#            and /quic removes /quic-v1, which is a different protocol.
# Seen:      /ip4/192.0.2.1 /ip4/192.0.2.1/udp/4001
# For us:    src/ never calls decapsulate(). Use decapsulateCode() or getComponents() instead.
#
# Needs Node.js and npm. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . @multiformats/multiaddr@13.0.3
cat >probe.mjs <<'JS'
import { multiaddr } from '@multiformats/multiaddr'
const without = (address, part) => multiaddr(address).decapsulate(multiaddr(part)).toString()
console.log(
  without('/ip4/192.0.2.1/tcp/4001', '/tcp/400'),
  without('/ip4/192.0.2.1/udp/4001/quic-v1', '/quic'),
)
JS
seen=$(node probe.mjs)
echo "$seen"
[ "$seen" = '/ip4/192.0.2.1 /ip4/192.0.2.1/udp/4001' ]
