/** `reset` deletes the data of a node. Before that, it names the files whose only copy is here. */
import { DpsError, toDpsError } from '../../base/index.js'
import { DataDir } from '../../store/index.js'
import { hasDataDir } from '../api/node-process.js'
import { type CliCommand, noDataDirError, type Session } from '../api/session.js'
import { someOf } from '../cluster/cluster.js'
import { tilde } from '../output/errors.js'
import { count } from '../output/format.js'
import { isConfirmed } from '../questions.js'
import { stopNode } from './status.js'

/** Largest number of files that the question names. */
const EXAMPLES = 5

export const reset: CliCommand = async (session, _, options) => {
  const { dataDir } = session.settings
  if (!hasDataDir(dataDir)) throw noDataDirError(dataDir)
  const identity = options.identity === true
  const losses = await lossesOf(session)
  for (const loss of losses) session.note(`warning: ${loss}`)
  const place = tilde(dataDir)
  const what = identity ? 'all data and the identity' : 'all data'
  if (options.force !== true && !(await isConfirmed(session, `delete ${what} in ${place}?`))) {
    throw new DpsError('FAILED_PRECONDITION', `nothing was deleted in ${place}`, {
      hint: `to delete ${what}: dps-node reset${identity ? ' --identity' : ''} --force`,
    })
  }
  await stopNode(session)
  // A node inside this process also uses the data directory.
  await session.close()
  await DataDir.erase(dataDir, { identity })
  if (session.json) session.value({ event: 'reset', dataDir, identityDeleted: identity })
  else session.line(`deleted ${what} in ${place}`)
}

/** Describes in sentences which data exists only on this disk. */
async function lossesOf(session: Session): Promise<string[]> {
  const losses: string[] = []
  try {
    const { client } = await session.node()
    const { signal } = session
    const { members, clusterId } = await client.cluster.clusterStatus({}, { signal })
    if (members.length > 1) {
      losses.push(
        `this node is a member of ${clusterId}; leave it first with: dps-node cluster leave`,
      )
    }
    const answer = await client.cluster.onlyCopies({}, { signal })
    if (answer.onlyCopies > 0) {
      const files = count(answer.onlyCopies, 'file')
      losses.push(`the only copies of ${files} are on this node: ${someOf(answer)}`)
    }
    const examples: string[] = []
    let onlyCopies = 0
    for await (const { name, cid } of client.content.pinList({}, { signal })) {
      onlyCopies++
      if (examples.length < EXAMPLES) examples.push(name || cid)
    }
    if (onlyCopies > 0) {
      const pins = count(onlyCopies, 'pin')
      losses.push(`${pins} here may have no copy elsewhere: ${someOf({ examples, onlyCopies })}`)
    }
  } catch (error) {
    session.signal.throwIfAborted()
    losses.push(`it is unknown which files are only here: ${toDpsError(error).message}`)
  }
  return losses
}
