/**
 * The `rebalance` commands, which show and improve how evenly files are spread across the nodes.
 */

import type { BalanceStatus } from '../../api-protocol/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { memberNames } from '../api/node-names.js'
import { humanBytes, humanTime, shown } from '../output/format.js'

/** Runs `rebalance status`: shows how much data still has to move, and how full each node is. */
export const balanceStatus: CliCommand = async (context) => {
  const { client } = await context.running()
  const { signal } = context
  const status = await client.durability.balanceStatus({}, { signal })
  if (context.json) {
    context.value(jsonOf(status))
    return
  }
  const { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft } = status
  const allBytes = movingBytes + leftBytes
  if (allBytes === 0) context.line('No data needs to be moved')
  else {
    const rate = rateBytesPerSecond > 0 ? `, at ${humanBytes(rateBytesPerSecond)}/s` : ''
    const time = secondsLeft === undefined ? '' : `, about ${humanTime(secondsLeft * 1000)} left`
    context.line(`${humanBytes(allBytes)} left to move to other nodes${rate}${time}`)
  }
  const { nodes } = await client.durability.listNodes({}, { signal })
  const { names, hasDisks } = await memberNames(context)
  const labelOf = context.peerLabels(status.nodes.map(({ peerId }) => peerId))
  const rows = status.nodes.map(({ peerId, load }) => {
    // The sizes are known only for whole machines, whereas each disk has its own load.
    const node = hasDisks ? undefined : nodes.find((each) => each.peerId === peerId)
    const size = node === undefined ? '' : `${humanBytes(node.placedBytes)} of files, `
    const name = names.get(peerId) ?? (shown(node?.name ?? '') || '-')
    return [labelOf(peerId), name, `${size}${Math.round(load * 100)} % of its space`]
  })
  context.table(rows, 1)
}

/** Runs `rebalance run`: rebalances the cluster now, and shows progress until it is done. */
export const balanceRun: CliCommand = async (context) => {
  const { client } = await context.running()
  context.progress.start('moving files')
  let totalBytes = 0
  for await (const status of client.durability.balance({}, { signal: context.signal })) {
    const left = status.movingBytes + status.leftBytes
    totalBytes = Math.max(totalBytes, left)
    context.progress.update(totalBytes - left, totalBytes)
  }
  context.progress.clear()
  await showEnd(context)
}

async function showEnd(context: CommandContext): Promise<void> {
  if (context.json) context.value({ event: 'balanced' })
  else context.line('the files are spread as evenly as their policies allow')
}

function jsonOf(status: BalanceStatus): Record<string, unknown> {
  const { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft = null, nodes } = status
  const loads = nodes.map(({ peerId, load }) => ({ peerId, load }))
  return { movingBytes, leftBytes, rateBytesPerSecond, secondsLeft, nodes: loads }
}
