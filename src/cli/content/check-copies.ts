/** The command `verify --quick`: asks all nodes whether they have their files. */

import type { NodeCheck } from '../../contract/index.js'
import type { Session } from '../api/session.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, shown } from '../output/format.js'
import { reportUnreadable } from './lost-files.js'

export async function checkCopies(session: Session): Promise<number> {
  const { client } = await session.running()
  session.progress.waiting('asking all nodes')
  const request = { signal: session.signal, timeoutMs: CHECK_TIMEOUT_MS }
  const { nodes } = await client.durability.checkCopies({}, request)
  const isWhole = nodes.every(
    ({ error, missing, repaired }) => error === '' && missing === repaired,
  )
  if (session.json) {
    for (const { peerId, error, checked, missing, repaired, asked, failed } of nodes) {
      session.value({ event: 'node', peerId, error, checked, missing, repaired, asked, failed })
    }
    const sum = (key: 'checked' | 'missing' | 'repaired') =>
      nodes.reduce((total, node) => total + node[key], 0)
    const total = { checked: sum('checked'), damaged: sum('missing'), repaired: sum('repaired') }
    session.value({ event: 'summary', ...total })
  } else {
    const labelOf = session.peerLabels(nodes.map(({ peerId }) => peerId))
    session.table(
      nodes.map((node) => [labelOf(node.peerId), ...resultOf(node)]),
      1,
    )
  }
  const isUnreadable = await reportUnreadable(session)
  return isWhole && !isUnreadable ? 0 : EXIT_PARTLY
}

/** Longer than the deadline that the node itself sets for the check. */
const CHECK_TIMEOUT_MS = 11 * 60_000

function resultOf({ error, checked, missing, repaired, asked, failed }: NodeCheck): string[] {
  if (error !== '') return [`not checked: ${shown(error)}`]
  const found = missing === 0 ? 'nothing missing' : `${missing} missing, ${repaired} repaired`
  const proofs = failed === 0 ? `${asked} random parts proven` : 'failed to prove some files'
  return [`${count(checked, 'chunk')}, ${found}`, asked === 0 ? '' : proofs]
}
