#!/usr/bin/env bash
# @libp2p/tcp 11.0.28: link-local IPv6 addresses work in neither direction.
#
# Guess:     it dials /ip6zone/lo/ip6/fe80::1/tcp/4101, which its filter accepts, and a listener on :: takes
#            connections from link-local addresses.
# Behaviour: the dial drops the zone, so the kernel refuses it. The listener destroys the socket, because Node.js
#            reports the remote address as fe80::1%lo, which is not valid in a multiaddr.
# Seen:      dial=EINVAL accepted=::1
# For us:    src/network/workarounds/tcp.ts passes the zone on, and removes it from incoming sockets.
#
# Needs Node.js, npm, ip and unshare (as root, or with user namespaces). Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . @libp2p/tcp@11.0.28 @libp2p/logger@6 @multiformats/multiaddr@13
cat >probe.mjs <<'JS'
import { once } from 'node:events'
import { connect } from 'node:net'
import { defaultLogger } from '@libp2p/logger'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
const accepted = []
const upgradeInbound = async ({ remoteAddr }) => {
  accepted.push(remoteAddr.getComponents().find(({ name }) => name === 'ip6').value)
  throw new Error('seen')
}
const upgrader = { upgradeInbound, upgradeOutbound: async () => 'ok' }
const transport = tcp()({ logger: defaultLogger() })
await transport.createListener({ upgrader }).listen(multiaddr('/ip6/::/tcp/4101'))
const zoned = multiaddr('/ip6zone/lo/ip6/fe80::1/tcp/4101')
const dial = await transport.dial(zoned, { upgrader, signal: AbortSignal.timeout(5000) }).catch(({ code }) => code)
for (const host of ['fe80::1%lo', '::1']) await once(connect(4101, host).resume(), 'close').catch(() => {})
console.log(`dial=${dial} accepted=${accepted}`)
process.exit()
JS
seen=$(unshare -rn sh -c 'ip link set lo up && ip addr add fe80::1/64 dev lo nodad && node probe.mjs')
echo "$seen"
[ "$seen" = 'dial=EINVAL accepted=::1' ]
