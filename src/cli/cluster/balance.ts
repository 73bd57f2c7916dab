/** The commands `rebalance`: how evenly files are spread over the nodes. */

import type { BalanceStatusResponse } from '../../contract/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { humanBytes, humanTime, shown } from '../output/format.js'

export const balanceStatus: CliCommand = async (session) => {
  const { client } = await session.running()
  const { signal } = session
  const status = await client.durability.balanceStatus({}, { signal })
  if (session.json) {
    session.value(jsonOf(status))
    return
  }
  const { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft } = status
  const allBytes = movingBytes + leftBytes
  if (allBytes === 0) session.line('Nothing has to move')
  else {
    const rate = rateBytesPerSecond > 0 ? `, at ${humanBytes(rateBytesPerSecond)}/s` : ''
    const time = secondsLeft === undefined ? '' : `, about ${humanTime(secondsLeft * 1000)} left`
    session.line(`${humanBytes(allBytes)} still move to other nodes${rate}${time}`)
  }
  const { nodes } = await client.durability.listNodes({}, { signal })
  const labelOf = session.peerLabels(nodes.map(({ peerId }) => peerId))
  const loads = new Map(status.nodes.map(({ peerId, load }) => [peerId, load]))
  const rows = nodes.flatMap(({ peerId, name, placedBytes }) => {
    const load = loads.get(peerId)
    if (load === undefined) return []
    const text = `${humanBytes(placedBytes)} of files, ${Math.round(load * 100)} % of its space`
    return [[labelOf(peerId), shown(name) || '-', text]]
  })
  session.table(rows, 1)
}

export const balanceRun: CliCommand = async (session) => {
  const { client } = await session.running()
  session.progress.start('moving files')
  let totalBytes = 0
  for await (const status of client.durability.balance({}, { signal: session.signal })) {
    const left = status.movingBytes + status.leftBytes
    totalBytes = Math.max(totalBytes, left)
    session.progress.update(totalBytes - left, totalBytes)
  }
  session.progress.clear()
  await showEnd(session)
}

async function showEnd(session: Session): Promise<void> {
  if (session.json) session.value({ event: 'balanced' })
  else session.line('the files are spread as evenly as their policies allow')
}

function jsonOf(status: BalanceStatusResponse): Record<string, unknown> {
  const { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft = null, nodes } = status
  const loads = nodes.map(({ peerId, load }) => ({ peerId, load }))
  return { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft, nodes: loads }
}
