/** The last step of `cluster remove` and `node remove`. */
import { shellWord } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { count, grouped, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'

/** Elections and snapshots can delay the call, and so does reading all paths. */
const TIMEOUT_MS = 10 * 60_000

/** The files that can't be read without a member. Changes nothing. */
export async function filesOnlyOn(context: CommandContext, peer: string) {
  const { client } = await context.running()
  const call = { signal: context.signal, timeoutMs: TIMEOUT_MS }
  return client.cluster.remove({ peer, dryRun: true }, call)
}

/** Names the files that can't be read without the member, and asks unless `force` is set. */
export async function removeMember(
  context: CommandContext,
  peer: string,
  force: boolean,
): Promise<undefined> {
  const { names, onlyCopies: files } = await filesOnlyOn(context, peer)
  if (files > 0) {
    for (const name of names) {
      if (context.json) context.value({ event: 'unreadable', name })
      else context.line(`unreadable without ${shown(peer)}: ${shown(name)}`)
    }
    if (files > names.length) context.note(`and ${grouped(files - names.length)} more`)
    await confirmLoss(context, {
      warning: `${count(files, 'file')} can't be read without ${shown(peer)}, until it joins again with its disks`,
      force,
      hint: `if the node still runs, move its files first: dps-node node drain ${shellWord(peer)}; to remove it anyway, add --force`,
    })
  }
  const { client } = await context.running()
  const call = { signal: context.signal, timeoutMs: TIMEOUT_MS }
  const { peerId, role, onlyCopies } = await client.cluster.remove(
    { peer, force: force || files > 0 },
    call,
  )
  if (context.json) context.value({ event: 'removed', peerId, role, onlyCopies })
  else context.line(`removed ${peerId}`)
}
