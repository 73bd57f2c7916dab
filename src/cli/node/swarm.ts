/**
 * The `swarm`, `routing` and `ping` commands. All except `swarm contribution` require a running
 * node.
 */

import { DpsError } from '../../base/index.js'
import type { SwarmPeer } from '../../gateway/index.js'
import type { CliCommand } from '../api/context.js'
import { isDiskName, memberNames } from '../api/node-names.js'
import { canonicalCid } from '../api/target.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, grouped, humanBytes, humanTime, shown } from '../output/format.js'
import { skippedField, warnOfSkipped } from '../output/skipped-disks.js'

/**
 * Implements `swarm peers`: lists the connected peers with their addresses and connection quality.
 */
export const swarmPeers: CliCommand = async (context) => {
  const { client } = await context.running()
  const { peers } = await client.node.swarmPeers({}, { signal: context.signal })
  if (context.json) {
    for (const { peerId, addr, direction, agent, connectedMs, ...measured } of peers) {
      const { latencyMs = null, bytesPerSecond = null, reliability = null } = measured
      const known = { peerId, addr, direction, latencyMs, agent, connectedMs }
      context.value({ ...known, bytesPerSecond, reliability })
    }
    return
  }
  const labelOf = context.peerLabels(peers.map(({ peerId }) => peerId))
  const wayTo = ({ addr, peerId }: SwarmPeer) => {
    const relay = /\/p2p\/([^/]+)\/p2p-circuit\//.exec(addr)?.[1]
    if (relay !== undefined) return `through ${labelOf(relay)}`
    // The address ends with the peer id, which the first column already shows.
    return context.out.isTTY ? addr.replace(`/p2p/${peerId}`, '') : addr
  }
  const names = peers.some(({ agent }) => isDiskName(agent))
    ? (await memberNames(context)).names
    : undefined
  const agentOf = ({ peerId, agent }: SwarmPeer) => {
    const name = names?.get(peerId)
    return name === undefined ? agent : agent.replace(/ name\/.*/, () => ` name/${name}`)
  }
  const rows = peers.map((peer) => [
    labelOf(peer.peerId),
    wayTo(peer),
    peer.direction,
    qualityOf(peer),
    humanTime(peer.connectedMs),
    shown(agentOf(peer)),
  ])
  context.table(rows, 5)
  if (peers.length === 0) context.note('no peers are connected')
}

function qualityOf({ latencyMs, bytesPerSecond, reliability = 1 }: SwarmPeer): string {
  const latency = latencyMs === undefined ? '-' : `${latencyMs.toFixed(1)} ms`
  const speed = bytesPerSecond === undefined ? '' : `, ${humanBytes(bytesPerSecond)}/s`
  const lost = Math.round(100 * (1 - reliability))
  return `${latency}${speed}${lost === 0 ? '' : `, ${lost} % failed`}`
}

/**
 * Implements `swarm contribution`: prints how much this node has stored and served for other peers,
 * and how many storage proofs it has passed.
 */
export const swarmContribution: CliCommand = async (context) => {
  const { client } = await context.node()
  const totals = await client.node.swarmContribution({}, { signal: context.signal })
  const { storedBytes, servedBytes, provenRanges } = totals
  if (context.json)
    context.value({ storedBytes, servedBytes, provenRanges, ...skippedField(totals) })
  else {
    context.line(`stored for others      ${humanBytes(storedBytes)}`)
    context.line(`served to others       ${humanBytes(servedBytes)}`)
    context.line(`storage proofs passed  ${grouped(provenRanges)}`)
  }
  return warnOfSkipped(context, totals)
}

/** Implements `swarm addrs`: lists all known peers and their addresses. */
export const swarmAddrs: CliCommand = async (context) => {
  const { client } = await context.running()
  const { known } = await client.node.swarmAddrs({}, { signal: context.signal })
  for (const { peerId, addrs } of known) {
    if (context.json) {
      context.value({ peerId, addrs })
    } else {
      context.line(`${peerId} (${addrs.length})`)
      for (const addr of addrs) context.line(`  ${addr}`)
    }
  }
  if (known.length === 0 && !context.json) context.note('no known peers')
}

/** Implements `swarm connect`: connects to the peer at a multiaddr. */
export const swarmConnect: CliCommand = async (context, [addr]) => {
  const { client } = await context.running()
  const { peerId } = await client.node.swarmConnect(
    { addr: String(addr) },
    { signal: context.signal },
  )
  if (context.json) context.value({ event: 'connected', peerId })
  else context.line(`connected ${peerId}`)
}

/** Implements `swarm disconnect`: closes the connections to a peer. */
export const swarmDisconnect: CliCommand = async (context, [peer]) => {
  const { client } = await context.running()
  const request = { peer: String(peer) }
  const { peerId } = await client.node.swarmDisconnect(request, { signal: context.signal })
  if (context.json) context.value({ event: 'disconnected', peerId })
  else context.line(`disconnected ${peerId}`)
}

const PROVIDERS_DEFAULT = 20

/**
 * Implements `routing findprovs`: lists the peers that provide a CID.
 *
 * @throws NOT_FOUND if there are none
 */
export const findProviders: CliCommand = async (context, [text], options) => {
  const cid = await canonicalCid(String(text))
  const { client } = await context.running()
  const limit = (options.count as number | undefined) ?? PROVIDERS_DEFAULT
  let found = 0
  const { signal } = context
  for await (const { peerId, addrs } of client.node.findProviders({ cid, limit }, { signal })) {
    found++
    if (context.json) context.value({ peerId, addrs })
    else context.line(peerId)
  }
  if (found === 0) throw new DpsError('NOT_FOUND', `no peer is known to have ${cid}`)
}

/** Implements `routing provide`: announces to the DHT that this node has a CID. */
export const provide: CliCommand = async (context, [text]) => {
  const cid = await canonicalCid(String(text))
  const { client } = await context.running()
  const { peers } = await client.node.provide({ cid }, { signal: context.signal })
  if (context.json) context.value({ event: 'provided', cid, peers })
  else context.line(`announced ${cid} to ${count(peers, 'peer')}`)
}

const PINGS_DEFAULT = 5

/**
 * Implements `ping`: measures round-trip times to a peer. Exits with 3 if some pings failed.
 *
 * @throws UNAVAILABLE if all of them failed
 */
export const ping: CliCommand = async (context, [peer], options) => {
  const { client } = await context.running()
  const wanted = (options.count as number | undefined) ?? PINGS_DEFAULT
  const request = { peer: String(peer), count: wanted }
  const times: number[] = []
  let lastError = ''
  let sent = 0
  for await (const reply of client.node.ping(request, { signal: context.signal })) {
    sent++
    const { peerId, seq, rttMs, error } = reply
    if (error === '') times.push(rttMs)
    else lastError = error
    if (context.json) context.value(error === '' ? { peerId, seq, rttMs } : { peerId, seq, error })
    else if (error === '') context.line(`${peerId}: seq=${seq} time=${rttMs.toFixed(2)} ms`)
    else context.note(`${peerId}: seq=${seq} ${error}`)
  }
  if (times.length === 0) {
    throw new DpsError(
      'UNAVAILABLE',
      `no response from ${shown(String(peer))}: ${lastError || 'none'}`,
    )
  }
  if (!context.json) {
    const sorted = [...times].sort((a, b) => a - b)
    const average = times.reduce((sum, time) => sum + time, 0) / times.length
    context.line(
      `${sent} sent, ${times.length} received; ` +
        `min ${sorted[0]!.toFixed(2)}, average ${average.toFixed(2)}, max ${sorted.at(-1)!.toFixed(2)} ms`,
    )
  }
  return times.length < sent ? EXIT_PARTIAL : 0
}
