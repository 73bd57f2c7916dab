/** Implements `verify --quick`, which asks every node whether it has the files assigned to it. */

import type { NodeCheck } from '../../api-protocol/index.js'
import type { CommandContext } from '../api/context.js'
import { memberNames } from '../api/node-names.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, shown } from '../output/format.js'
import { reportUnreadable } from './lost-files.js'

/**
 * Asks every node to check its copies, and prints the results. Returns exit code 3 if a node could
 * not be checked, chunks are still missing or files are unreadable, and 0 otherwise.
 */
export async function checkCopies(context: CommandContext): Promise<number> {
  const { client } = await context.running()
  context.progress.waiting('asking all nodes')
  const request = { signal: context.signal, timeoutMs: CHECK_TIMEOUT_MS }
  const { nodes } = await client.durability.checkCopies({}, request)
  const isWhole = nodes.every(
    ({ error, missing, repaired }) => error === '' && missing === repaired,
  )
  if (context.json) {
    for (const { peerId, error, checked, missing, repaired, asked, failed } of nodes) {
      context.value({ event: 'node', peerId, error, checked, missing, repaired, asked, failed })
    }
    const sum = (key: 'checked' | 'missing' | 'repaired') =>
      nodes.reduce((total, node) => total + node[key], 0)
    const total = { checked: sum('checked'), damaged: sum('missing'), repaired: sum('repaired') }
    context.value({ event: 'summary', ...total })
  } else {
    const labelOf = context.peerLabels(nodes.map(({ peerId }) => peerId))
    const { names } = await memberNames(context)
    context.table(
      nodes.map((node) => [names.get(node.peerId) ?? labelOf(node.peerId), ...resultOf(node)]),
      1,
    )
  }
  const isUnreadable = await reportUnreadable(context)
  return isWhole && !isUnreadable ? 0 : EXIT_PARTIAL
}

/** Timeout for the `checkCopies` call. It is longer than the node's own deadline for the check. */
const CHECK_TIMEOUT_MS = 11 * 60_000

function resultOf({ error, checked, missing, repaired, asked, failed }: NodeCheck): string[] {
  if (error !== '') return [`not checked: ${shown(error)}`]
  const found = missing === 0 ? 'nothing missing' : `${missing} missing, ${repaired} repaired`
  const proofs =
    failed === 0 ? `${asked} random samples verified` : 'some files failed the spot check'
  return [`${count(checked, 'chunk')}, ${found}`, asked === 0 ? '' : proofs]
}
