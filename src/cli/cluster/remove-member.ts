/** The last step of `cluster remove` and `node remove`. */
import { shellWord } from '../../base/index.js'
import type { Session } from '../api/session.js'
import { count, grouped, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'

/** Elections and snapshots can delay the call, and so does reading all paths. */
const TIMEOUT_MS = 10 * 60_000

/** The files that can't be read without a member. Changes nothing. */
export async function filesOnlyOn(session: Session, peer: string) {
  const { client } = await session.running()
  const call = { signal: session.signal, timeoutMs: TIMEOUT_MS }
  return client.cluster.remove({ peer, dryRun: true }, call)
}

/** Names the files that can't be read without the member, and asks unless `force` is set. */
export async function removeMember(
  session: Session,
  peer: string,
  force: boolean,
): Promise<undefined> {
  const { names, onlyCopies: files } = await filesOnlyOn(session, peer)
  if (files > 0) {
    for (const name of names) {
      if (session.json) session.value({ event: 'unreadable', name })
      else session.line(`unreadable without ${shown(peer)}: ${shown(name)}`)
    }
    if (files > names.length) session.note(`and ${grouped(files - names.length)} more`)
    await confirmLoss(session, {
      warning: `${count(files, 'file')} can't be read without ${shown(peer)}, until it joins again with its disks`,
      force,
      hint: `if the node still runs, move its files first: dps-node node drain ${shellWord(peer)}; to remove it anyway, add --force`,
    })
  }
  const { client } = await session.running()
  const call = { signal: session.signal, timeoutMs: TIMEOUT_MS }
  const { peerId, role, onlyCopies } = await client.cluster.remove(
    { peer, force: force || files > 0 },
    call,
  )
  if (session.json) session.value({ event: 'removed', peerId, role, onlyCopies })
  else session.line(`removed ${peerId}`)
}
